//! Finds out how much memory this process may use, and how much it uses.

use std::io;
use std::path::Path;

/// Returns the lowest limit of this process's cgroups and their parents, or the machine's memory if
/// that is lower. It returns `None` on a system that reports neither.
pub fn memory_limit() -> Option<u64> {
    limit_below(Path::new("/"), &mut |_| {})
}

/// Like [`memory_limit`], but fails if a file cannot be read, because the result may be too high.
pub fn exact_memory_limit() -> io::Result<Option<u64>> {
    exact_limit_below(Path::new("/"))
}

/// Returns the memory of the machine, or `None` on a system that does not report it.
pub fn machine_memory() -> Option<u64> {
    machine_below(Path::new("/"), &mut |_| {})
}

/// Returns the memory of this process that the kernel cannot reclaim, or `None` on a system that
/// does not report it. It includes socket buffers if they count toward the limit, as in cgroup v2.
pub fn resident_memory() -> Option<u64> {
    resident_below(Path::new("/"))
}

fn resident_below(root: &Path) -> Option<u64> {
    let status = read(&root.join("proc/self/status"), &mut |_| {});
    Some(size_in(&status, "RssAnon:")? + sockets_below(root).unwrap_or(0))
}

/// Returns the socket buffers of this process's cgroup, or of the nearest parent that is mounted.
fn sockets_below(root: &Path) -> Option<u64> {
    let groups = read(&root.join("proc/self/cgroup"), &mut |_| {});
    let group = groups.lines().find_map(|line| line.strip_prefix("0::/"))?;

    // The root cgroup has no limit, and counts the sockets of the whole machine.
    let mount = root.join("sys/fs/cgroup");
    let mut folders = Path::new(group).ancestors().map(|it| mount.join(it));
    let folder = folders.find(|folder| folder.join("memory.max").exists())?;

    let stat = read(&folder.join("memory.stat"), &mut |_| {});
    let bytes = stat.lines().find_map(|line| line.strip_prefix("sock "))?;
    bytes.parse().ok()
}

/// Returns the text of a file, or nothing if it cannot be read. A missing file is no failure.
fn read(path: &Path, failed: &mut impl FnMut(io::Error)) -> String {
    std::fs::read_to_string(path).unwrap_or_else(|error| {
        if error.kind() != io::ErrorKind::NotFound {
            failed(error);
        }
        String::new()
    })
}

fn machine_below(root: &Path, failed: &mut impl FnMut(io::Error)) -> Option<u64> {
    size_in(&read(&root.join("proc/meminfo"), failed), "MemTotal:")
}

fn size_in(text: &str, label: &str) -> Option<u64> {
    text.lines().find_map(|line| {
        let kib = line.strip_prefix(label)?.strip_suffix("kB")?;
        Some(kib.trim().parse::<u64>().ok()? << 10)
    })
}

fn exact_limit_below(root: &Path) -> io::Result<Option<u64>> {
    let mut failure = None;
    let limit = limit_below(root, &mut |error| failure = Some(error));
    failure.map_or(Ok(limit), Err)
}

fn limit_below(root: &Path, failed: &mut impl FnMut(io::Error)) -> Option<u64> {
    let mut limits = Vec::from_iter(machine_below(root, failed));
    for line in read(&root.join("proc/self/cgroup"), failed).lines() {
        let (mount, files, group) = match Vec::from_iter(line.splitn(3, ':'))[..] {
            [_, "", group] => ("sys/fs/cgroup", ["memory.max", "memory.high"], group),
            [_, names, group] if names.split(',').any(|name| name == "memory") => {
                let files = ["memory.limit_in_bytes", "memory.stat"];
                ("sys/fs/cgroup/memory", files, group)
            }
            _ => continue,
        };
        // Check ancestors too: a container may see its host cgroup path, but mount it as root.
        for group in Path::new(group.trim_start_matches('/')).ancestors() {
            for file in files {
                let text = read(&root.join(mount).join(group).join(file), failed);
                limits.extend(text.lines().filter_map(limit_in));
            }
        }
    }
    limits.into_iter().min()
}

/// Parses a line that is a limit. In `memory.stat`, that includes parents that are not mounted.
fn limit_in(line: &str) -> Option<u64> {
    let number = line.strip_prefix("hierarchical_memory_limit");
    number.unwrap_or(line).trim().parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn limit(groups: &str, files: &[(&str, &str)]) -> Option<u64> {
        exact_limit_below(machine(groups, files).path())
            .ok()
            .flatten()
    }

    fn machine(groups: &str, files: &[(&str, &str)]) -> tempfile::TempDir {
        let root = tempfile::tempdir().unwrap();
        let process = [
            ("proc/self/cgroup", groups),
            ("proc/self/status", "RssAnon:    1 kB\n"),
            ("proc/meminfo", "MemTotal:    8 kB\n"),
        ];
        for (path, text) in process.iter().chain(files) {
            let path = root.path().join(path);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, text).unwrap();
        }
        root
    }

    #[test]
    fn resident_memory_includes_the_sockets_that_cgroup_v2_charges() {
        let resident = |groups, files| resident_below(machine(groups, files).path());
        let pod = [
            ("sys/fs/cgroup/memory.stat", "sock 9000\n"),
            ("sys/fs/cgroup/pod/memory.max", "max\n"),
            ("sys/fs/cgroup/pod/memory.stat", "anon 7\nsock 500\n"),
        ];

        assert_eq!(resident("0::/pod\n", &pod), Some(1524));
        assert_eq!(resident("0::/pod/hidden\n", &pod), Some(1524));
        assert_eq!(resident("0::/\n", &pod), Some(1024));
        assert_eq!(resident("4:memory:/pod\n", &pod), Some(1024));
    }

    #[test]
    fn memory_limit_is_the_minimum_of_cgroup_limits_and_machine_memory() {
        let nested = [
            ("sys/fs/cgroup/pod/memory.max", "700\n"),
            ("sys/fs/cgroup/pod/node/memory.max", "max\n"),
        ];
        assert_eq!(limit("0::/pod/node\n", &nested), Some(700));
        assert_eq!(limit("0::/other\n", &nested), Some(8192));
        assert_eq!(
            limit("0::/\n", &[("sys/fs/cgroup/memory.max", "500\n")]),
            Some(500)
        );
        let version_1 = [("sys/fs/cgroup/memory/memory.limit_in_bytes", "600\n")];
        assert_eq!(
            limit("5:cpu:/\n4:memory:/docker/abc\n0::/\n", &version_1),
            Some(600)
        );
        let throttled = [("sys/fs/cgroup/memory.high", "400\n")];
        assert_eq!(limit("0::/\n", &throttled), Some(400));
        let stat = "cache 1\nhierarchical_memory_limit 300\nhierarchical_memsw_limit 2\n";
        let hidden_parent = [("sys/fs/cgroup/memory/memory.stat", stat)];
        assert_eq!(limit("4:memory:/\n", &hidden_parent), Some(300));
        assert_eq!(exact_limit_below(Path::new("/nonexistent")).unwrap(), None);
    }

    #[test]
    fn unreadable_limit_is_not_taken_for_the_memory_of_the_machine() {
        let is_a_directory = [("sys/fs/cgroup/memory.max/file", "")];
        assert_eq!(limit("0::/\n", &is_a_directory), None);
    }
}
