//! Formats the results of a run as the Markdown tables of `docs/reference/performance.md`.

use super::report::{Row, Table};

/// Returns a Markdown table's column headings, except for the first one, `Workload`.
fn columns(table: Table) -> &'static [&'static str] {
    const CPU: &str = "CPU per request (µs)";
    match table {
        Table::Requests | Table::Realistic => {
            &["Requests/s", "p50 (ms)", "p99 (ms)", CPU, "CPU ratio"]
        }
        Table::Kubernetes => &[
            "Requests/s",
            "p50 (ms)",
            "p99 (ms)",
            CPU,
            "CPU ratio",
            "Memory",
        ],
        Table::Failover => &[
            "Median gap (ms)",
            "p90 gap (ms)",
            "Worst gap (ms)",
            "Median ratio",
            "p90 ratio",
        ],
        Table::Trials => &["p99 (ms)", "CPU (µs)", "CPU ratio", "Memory"],
        Table::Expiry => &[
            "Time to revoke (s)",
            "Ratio",
            "p99 of concurrent puts (ms)",
            "Ratio",
        ],
        Table::Large => &[
            "Sustained writes/s",
            "p99 (ms)",
            "CPU per write at etcd's rate (µs)",
            "Writes/s at twice the rate",
            "Failures",
            "Elections",
            "Expired leases",
        ],
        Table::Sustained => &["Writes/s", "p99 (ms)", "Failures"],
        Table::Restart => &["Time (s)", "Ratio"],
        Table::Counts => &[
            "System calls",
            "Context switches",
            "Page faults",
            "Allocations",
        ],
        Table::Pods => &["Small / large", "Ratio"],
        Table::Disk => &["Failures", "p99 (ms)", "Healthy p99 (ms)"],
        Table::Outages => &[
            "Failed requests",
            "Late failures",
            "Lost leases",
            "Lost events",
        ],
        Table::Floods => &[
            "Failures",
            "p50 (ms)",
            "p99 (ms)",
            "Root's login (ms)",
            "Flood's rate (1/s)",
            "Flood's errors",
            "First in `top`",
        ],
        Table::Background => &["Time (s)", "p99 of puts (ms)", "Usual p99 (ms)"],
        Table::Size => &[
            "Keys",
            "Time (s)",
            "Time ratio",
            "p99 of puts (ms)",
            "Usual p99 (ms)",
        ],
    }
}

/// Formats the benchmark results as Markdown, with one table for each kind of workload.
pub fn tables(rows: &[Row]) -> String {
    let mut text = String::new();
    for rows in rows.chunk_by(|a, b| a.table == b.table) {
        let columns = columns(rows[0].table);
        text += &format!("\n| Workload | {} |\n", columns.join(" | "));
        text += &format!("|---|{}\n", "--:|".repeat(columns.len()));
        for row in rows {
            text += &format!("| {} | {} |\n", row.title, row.cells.join(" | "));
        }
    }
    text
}

/// Formats a figure that is not negative, with commas between the thousands.
pub fn number(figure: f64, decimals: usize) -> String {
    let mut text = format!("{figure:.decimals$}");
    let digits = text.find('.').unwrap_or(text.len());
    for at in (1..digits)
        .rev()
        .filter(|at| (digits - at).is_multiple_of(3))
    {
        text.insert(at, ',');
    }
    text
}

/// Formats a cell with two figures, such as Quorate's and etcd's.
pub fn pair(first: f64, second: f64, decimals: usize) -> String {
    format!("{} / {}", number(first, decimals), number(second, decimals))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bench::report::Report;

    #[test]
    fn numbers_are_formatted_with_thousands_separators() {
        assert_eq!(pair(1_234_567.0, 999.4, 0), "1,234,567 / 999");
        assert_eq!(pair(999.999, 0.5, 2), "1,000.00 / 0.50");
    }

    #[test]
    fn benchmark_results_of_the_same_kind_share_a_markdown_table() {
        let mut report = Report::default();
        let cells = |count: u8| Vec::from_iter((1..=count).map(|cell| cell.to_string()));
        report.add(Table::Failover, "kill", cells(5));
        report.add(Table::Failover, "stop", cells(5));
        report.add(Table::Trials, "watch", cells(4));
        let expected = "
| Workload | Median gap (ms) | p90 gap (ms) | Worst gap (ms) | Median ratio | p90 ratio |
|---|--:|--:|--:|--:|--:|
| Kill | 1 | 2 | 3 | 4 | 5 |
| Stop | 1 | 2 | 3 | 4 | 5 |

| Workload | p99 (ms) | CPU (µs) | CPU ratio | Memory |
|---|--:|--:|--:|--:|
| Watch | 1 | 2 | 3 | 4 |
";
        assert_eq!(tables(&report.rows), expected);
    }
}
