//! Finds out how much memory this process may use.

use std::path::Path;

/// Returns the lowest limit of this process's cgroups and their parents, or the machine's memory if
/// that is lower. It returns `None` on a system that reports neither.
pub fn memory_limit() -> Option<u64> {
    limit_below(Path::new("/"))
}

fn limit_below(root: &Path) -> Option<u64> {
    let read = |path: &Path| std::fs::read_to_string(root.join(path)).unwrap_or_default();
    let machine = read(Path::new("proc/meminfo")).lines().find_map(|line| {
        let kib = line.strip_prefix("MemTotal:")?.strip_suffix("kB")?;
        Some(kib.trim().parse::<u64>().ok()? << 10)
    });
    let mut limits = Vec::from_iter(machine);
    for line in read(Path::new("proc/self/cgroup")).lines() {
        let (mount, file, group) = match Vec::from_iter(line.splitn(3, ':'))[..] {
            [_, "", group] => ("sys/fs/cgroup", "memory.max", group),
            [_, names, group] if names.split(',').any(|name| name == "memory") => {
                ("sys/fs/cgroup/memory", "memory.limit_in_bytes", group)
            }
            _ => continue,
        };
        // Check ancestors too: a container may see its host cgroup path, but mount it as root.
        let groups = Path::new(group.trim_start_matches('/')).ancestors();
        let texts = groups.map(|group| read(&Path::new(mount).join(group).join(file)));
        limits.extend(texts.filter_map(|text| text.trim().parse::<u64>().ok()));
    }
    limits.into_iter().min()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn limit(groups: &str, files: &[(&str, &str)]) -> Option<u64> {
        let root = tempfile::tempdir().unwrap();
        let process = [
            ("proc/self/cgroup", groups),
            ("proc/meminfo", "MemTotal:    8 kB\n"),
        ];
        for (path, text) in process.iter().chain(files) {
            let path = root.path().join(path);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, text).unwrap();
        }
        limit_below(root.path())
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
        assert_eq!(limit_below(Path::new("/nonexistent")), None);
    }
}
