//! The interactive commands: browsing keys and history, files, contexts, the shell and benchmarks.

use super::harness::{Cluster, wait_for};
use super::shell::{output, run, spawn};

/// Runs each script, and asserts that its output contains the expected text, ignoring spacing.
fn check(cluster: &Cluster, scripts: &[(&str, &str)]) {
    for (script, expected) in scripts {
        let said = run(
            cluster,
            &format!("export QUORATE_CONTEXTS=contexts.json; exec 2>&1; {script}"),
        );
        let words = Vec::from_iter(said.split_whitespace()).join(" ");
        assert!(
            words.contains(expected),
            "{script}\nsaid: {words}\nnot:  {expected}"
        );
    }
}

/// A script that writes revisions 2 to 5.
const FILL: &str = r"quorate put app/conf a; quorate put app/db/url u; quorate put top t
    printf 'a\nb\n' | quorate put app/conf -";

#[test]
fn ls_du_blame_and_diff_show_keys_and_revert_restores_them() {
    check(
        &Cluster::start(),
        &[
            (FILL, "OK OK OK OK"),
            (
                "quorate ls -o simple; quorate ls app/ -o simple --at 2",
                "app/ top app/conf",
            ),
            ("quorate ls app/ --limit 1", "app/conf Showing the first 1"),
            (
                "quorate du -o simple | cut -f2,3",
                "3 (all) 2 app/ 1 app/db/",
            ),
            (
                "quorate du app/d -o simple | cut -f2,3",
                "1 app/d 1 app/db/",
            ),
            ("quorate blame app/conf -o simple | cut -f1,4", "2 a 5 b"),
            (
                "quorate blame app/conf --limit 1 -o simple | cut -f1,4",
                "^5 a ^5 b",
            ),
            (
                "quorate diff app/conf",
                "(revision 2) +++ app/conf (revision 5) @@ -1 +1,2 @@ a +b",
            ),
            ("quorate watch app/conf --rev 5 --diff --count 1", "a +b"),
            (
                "quorate diff app/ --prefix --from 2 --to 4",
                "--- app/db/url (absent)",
            ),
            (
                "quorate revert app/conf >/dev/null; quorate get app/conf",
                "to revision 4. app/conf a",
            ),
            (
                "quorate put app/lock x --lease $(quorate lease grant 600)",
                "OK",
            ),
            (
                "quorate revert app/ --prefix --to 2 </dev/null || quorate ls app/db/",
                "Add --yes",
            ),
            (
                "quorate revert app/ --prefix --to 2 --yes",
                "delete app/db/url Skipped 1 key with a lease",
            ),
            ("quorate list app/; echo end", "app/conf app/lock end"),
            (
                "quorate compact 7; quorate history app/conf",
                "compacted at revision 7",
            ),
            (
                "quorate blame app/conf -o simple | cut -f1,4; ! quorate diff app/conf",
                "^6 a quorate diff: key",
            ),
        ],
    );
}

#[test]
fn edit_never_overwrites_a_concurrent_write() {
    let editor = r#"cat >ed <<END
sed -i s/a/mine/ \$1; test -z "\$RACE" || $0 put k theirs
END
export VISUAL='sh ed' TMPDIR=$PWD;"#;
    check(
        &Cluster::start(),
        &[
            (
                &format!("{editor} quorate put k a; quorate edit k; quorate get k"),
                "OK OK k mine",
            ),
            (&format!("{editor} quorate edit k"), "No changes were made."),
            (
                &format!("{editor} quorate put k a; ! RACE=1 quorate edit k"),
                "-a +theirs quorate edit: another client changed",
            ),
            ("quorate get k; cat quorate-*-k", "k theirs mine"),
            (
                r"printf '\377' | quorate put bin -; ! quorate edit bin",
                "is binary",
            ),
        ],
    );
}

#[test]
fn export_import_and_sync_copy_keys_and_never_escape_the_directory() {
    let many = r#"seq 1500 | sed 's/.*/{"key":"n\/&","value":"&"}/' | quorate import -o simple"#;
    check(
        &Cluster::start(),
        &[
            (FILL, "OK"),
            (many, "1500 0 0 0 0"),
            (
                r"printf '\377' | quorate put $(printf 'n/\376') -
                  quorate export n/ >all; wc -l <all",
                "1502",
            ),
            (
                "quorate del n/ --prefix; head -n 9 all | quorate import || quorate ls",
                "announces 1501 keys, but it has 8",
            ),
            (
                "quorate import all -o simple; quorate export n/ | tail -n 1",
                r#""key_base64":"bi/+""#,
            ),
            (
                "quorate put n/1 x; ! quorate import all",
                "0 0 1500 1 0 quorate import: skipped 1 key",
            ),
            (
                "quorate import all --overwrite -o simple; quorate get n/1",
                "0 1 1500 0 0 n/1 1",
            ),
            (
                "quorate put app/../escape x; quorate sync :app/ out; ! ls escape",
                "Skipped 1 key that cannot",
            ),
            (
                "cat out/db/url; rm out/conf; echo new >out/new; quorate sync out :app/; echo .",
                "uSkipped 1 key that cannot be stored under a file name, such as \"../escape\". \
                 create app/new .",
            ),
            (
                "mkdir in; echo x >in/a; ln -s a in/b; quorate sync in :in/; ln -s ../all in/c; ! \
                 quorate sync in :in/",
                "in/c is not a regular file inside this directory",
            ),
            (
                "quorate sync out :app/ --delete -y; quorate list app/",
                "delete app/conf app/../escape app/db/url app/new",
            ),
            (
                "ln -s / out/link; ! quorate sync :app/ out",
                "out/link is not a regular file",
            ),
            (
                "quorate context add other; quorate sync :app/db/ other:copy/; quorate get \
                 copy/url",
                "copy/url u",
            ),
        ],
    );
}

#[test]
fn saved_contexts_shell_and_tab_completion_work_against_a_cluster() {
    let tab = r#"PATH=$(dirname $0):$PATH bash -c 'source <(quorate completion bash)
        COMP_LINE="quorate --timeout 30 get app/" COMP_POINT=29
        _quorate quorate app/; echo ${COMPREPLY[@]} .'"#;
    check(
        &Cluster::start(),
        &[
            (FILL, "OK"),
            (
                "unset QUORATE_ENDPOINTS; ETCDCTL_ENDPOINTS=a:1 quorate get a --cacert absent.crt || true",
                "warning: ETCDCTL_ENDPOINTS is ignored",
            ),
            (
                "quorate context add here; unset QUORATE_ENDPOINTS; quorate get top --context here",
                "top t",
            ),
            (
                "quorate context use here; unset QUORATE_ENDPOINTS; quorate get top",
                "top t",
            ),
            (
                "! QUORATE_ADMIN=$QUORATE_ENDPOINTS quorate member list --context here",
                "QUORATE_ADMIN may lead to another cluster",
            ),
            (
                "! quorate context add secret --user a:b",
                "cannot store a password",
            ),
            (
                "! quorate get top --context here --endpoints a:1",
                "Omit one of them",
            ),
            (
                r#"printf 'put "a b" 1\nget "a b"\nnope\nput never 1\n' |
                   quorate shell || echo $?"#,
                "OK a b 1 error",
            ),
            ("quorate get never --count-only", "0"),
            (
                r#"quorate put 'app/$(rm x)' 1
                   "$0" __complete 'quorate --timeout 30 get app/'; echo ."#,
                "OK app/conf app/db/ .",
            ),
            (tab, "app/conf app/db/ ."),
            (
                r#""$0" __complete 'quorate --timeout 30 sync :ap'"#,
                ":app/",
            ),
            (
                r#""$0" __complete 'quorate member l'; "$0" __complete 'quorate ls --context h'"#,
                "list here",
            ),
        ],
    );
}

#[test]
fn support_report_has_all_members_but_no_keys_and_bench_deletes_its_keys() {
    let cluster = Cluster::start();
    check(
        &cluster,
        &[
            (
                "quorate put hunter2 hunter2; quorate report",
                "3 members answered",
            ),
            (
                "! grep hunter2 quorate-report.json; grep -c etcd_server_has_leader \
                 quorate-report.json",
                "3",
            ),
            ("! quorate report", "Specify another file"),
            // Ignore the exit code of `bench`, which fails on a slow machine.
            (
                "quorate bench cluster --duration 100ms || true; quorate list; echo .",
                "put by 64, rate",
            ),
            ("quorate ls -o simple | wc -l", "1"),
            ("! quorate bench disk /dev/shm", "is in memory"),
            (
                "quorate bench disk missing || echo code $?",
                "missing is not a directory. Specify a directory on the disk to measure. code 2",
            ),
            (
                "quorate bench disk $(dirname $0) --duration 100ms || true",
                "sync, p99",
            ),
        ],
    );
    let mut listener = spawn(
        &cluster,
        r#"exec "$0" bench network --listen 127.0.0.1:0 2>listens"#,
    );
    let said = || std::fs::read_to_string(cluster.dir.path().join("listens")).unwrap_or_default();
    wait_for("the listener", || said().contains("Ctrl-C"));
    let measured = run(
        &cluster,
        "quorate bench network $(cut -d' ' -f3 listens) --duration 100ms || true",
    );
    listener.kill().and_then(|()| listener.wait()).unwrap();
    assert!(measured.contains("send in bulk"), "{measured}");

    let mut top = spawn(
        &cluster,
        "quorate top --count 1 --interval 3s --depth 1 -o simple | cut -f4",
    );
    wait_for("the picture", || {
        run(&cluster, "quorate put busy/a/b 1");
        top.try_wait().unwrap().is_some()
    });
    assert_eq!(output(top), "(all) busy/ ");
}
