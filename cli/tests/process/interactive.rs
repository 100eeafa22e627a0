//! Progress bars, hints and fitted tables, which appear on a terminal and never in a pipe.

use super::harness::Cluster;
use super::shell::run;
use crate::guard;
use crate::terminal::Terminal;

const FILL: &str = r#"seq 300 | sed 's/.*/{"key":"app\/&","value":"&"}/' >keys.json"#;

/// Runs a script on a terminal of 80 columns, with the first member as the only endpoint. Returns
/// everything that was written, and the final screen.
fn on_terminal(cluster: &Cluster, script: &str) -> (String, String) {
    let dir = cluster.dir.path();
    let binary = guard::quorate();
    let script = format!(
        "cd {}; quorate() {{ {} --timeout 30s \"$@\"; }}; {script}; echo THE END",
        dir.display(),
        binary.get_program().display(),
    );
    let mut shell = std::process::Command::new("sh");
    shell.args(["-c", &script]).env("TERM", "xterm");
    shell.env(
        "QUORATE_ENDPOINTS",
        format!("127.0.0.1:{}", cluster.port(0)),
    );
    let terminal = Terminal::start(&shell, 80, 400);
    let screen = terminal.wait_screen("the script to exit", |it| it.contains("THE END"));
    (terminal.written(), screen.trim_end().to_owned())
}

#[test]
fn long_commands_show_a_bar_on_a_terminal_and_erase_it() {
    let cluster = Cluster::start();
    let target = Cluster::start();
    run(&cluster, FILL);
    let migrate = format!(
        "quorate migrate --finish --from $QUORATE_ENDPOINTS --endpoints 127.0.0.1:{}",
        target.port(0)
    );
    for (script, action, total) in [
        ("quorate import keys.json", "Reading [", "KiB, "),
        ("quorate import <keys.json", "Importing [", "/300 keys, "),
        ("quorate export >all.json", "Exporting [", "/300 keys, "),
        ("quorate sync :app/ out", "Syncing [", "/300 keys, "),
        ("quorate sync out :app/", "Comparing [", "/600 keys, "),
        (&migrate, "Copying [", "/300 keys, "),
        ("quorate snapshot save backup.db", "Saving [", "iB, "),
    ] {
        let (written, screen) = on_terminal(&cluster, script);
        let bar = written.split('\r').find(|line| line.contains(action));
        let bar = bar.unwrap_or_else(|| panic!("`{script}` showed no bar: {written:?}"));
        assert!(
            [total, "/s, ", " left"].iter().all(|it| bar.contains(it)),
            "{bar:?}"
        );
        assert!(!screen.contains(action), "{screen}");
    }
    let restore = "quorate snapshot restore backup.db --data-dir new";
    let (written, screen) = on_terminal(&cluster, restore);
    assert!(
        written.contains("Restoring") && screen.starts_with("Authentication is disabled"),
        "{written:?}"
    );
    assert!(!screen.contains("Restoring"), "{screen}");
    let (written, _) = on_terminal(&cluster, "quorate export app/1");
    assert!(!written.contains("Exporting"), "{written:?}");

    let piped = "{ quorate import keys.json; quorate export; quorate sync :app/ again
                   quorate snapshot save other.db; quorate snapshot status other.db
                 } 2>&1 >/dev/null";
    assert_eq!(run(&cluster, piped), "");
}

#[test]
fn tables_fit_a_terminal_and_keep_their_columns_in_a_pipe() {
    let cluster = Cluster::start();
    run(&cluster, "quorate put long $(seq -s, 100)");
    for (script, heading) in [
        ("quorate member list", "MEMBER "),
        ("quorate get long -o table", "KEY "),
        ("quorate blame long", "REV "),
    ] {
        let (written, screen) = on_terminal(&cluster, script);
        assert!(screen.starts_with(heading), "{screen}");
        assert!(written.lines().all(|line| line.len() <= 80), "{written}");
    }

    let (written, screen) = on_terminal(&cluster, "quorate status --cluster");
    let (verdict, table) = screen.split_once("NAME ").expect("a table");
    assert!(
        verdict.contains("member") && table.contains("m2 "),
        "{screen}"
    );
    assert!(written.lines().all(|line| line.len() <= 80), "{written}");

    let headings = "for it in status 'member list'; do quorate $it | head -n 1; done | tr -s ' '";
    assert_eq!(
        run(&cluster, headings),
        "ENDPOINT MEMBER VERSION ROLE TERM COMMITTED APPLIED REVISION SIZE QUORATE LEVEL ERRORS \
         MEMBER NAME ROLE STARTED PEER URLS CLIENT URLS "
    );
}

#[test]
fn hints_appear_only_on_a_terminal() {
    let cluster = Cluster::start();
    let fill = "quorate put app/a 1; quorate role add r
                quorate role grant-permission r read app/ --prefix";
    run(&cluster, fill);
    for (script, hint) in [
        ("quorate get app/", "Try `quorate get app/ --prefix`."),
        ("quorate get app", "the prefix \"app/\" has 1 key."),
        ("quorate del app/", "Try `quorate del app/ --prefix`."),
        ("quorate history app/", "Try `quorate ls app/`."),
        ("quorate status", "Showing 1 of 3 members. Add --cluster"),
        ("quorate hashkv", "Add --cluster to compare"),
        ("quorate role get r", "prefix \"app/\""),
    ] {
        let (_, screen) = on_terminal(&cluster, script);
        assert!(screen.contains(hint), "{script}\n{screen}");
        let (_, screen) = on_terminal(&cluster, &format!("{script} | cat"));
        assert!(!screen.contains(hint), "{script}\n{screen}");
    }
    assert_eq!(on_terminal(&cluster, "quorate get absent").1, "THE END");
}

#[test]
fn saving_a_snapshot_reports_that_it_replaced_a_file() {
    let cluster = Cluster::start();
    let save = "quorate snapshot save backup.db 2>&1 >/dev/null";
    assert_eq!(run(&cluster, save), "");
    assert_eq!(
        run(&cluster, save),
        "Replaced the existing file backup.db. "
    );
}
