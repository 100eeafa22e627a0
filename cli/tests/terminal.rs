//! A test terminal, and tests of the display that `quorate up` redraws in place.
//!
//! A small emulator turns the output of a pseudo-terminal into the contents of the screen.

use std::io::{Read as _, Write as _};
use std::process::{Child, Command};
use std::sync::{Arc, Mutex};

use pty_process::blocking::Pty;

use crate::process::harness::wait_for;
use crate::up::{Up, members_of};

/// A screen of a fixed size that understands what `up` writes, and nothing else: a new kind of
/// control sequence must be added here, with its meaning.
struct Screen {
    rows: Vec<Vec<char>>,
    row: usize,
    column: usize,
    width: usize,
}

impl Screen {
    fn new(width: usize, height: usize) -> Screen {
        Screen {
            rows: vec![Vec::new(); height],
            row: 0,
            column: 0,
            width,
        }
    }

    /// Returns the contents of a screen of this size after it has received `written`.
    fn after(written: &str, width: usize, height: usize) -> String {
        let mut screen = Screen::new(width, height);
        let mut letters = written.chars();
        while let Some(letter) = letters.next() {
            match letter {
                '\x1b' => screen.control(&mut letters),
                '\r' => screen.column = 0,
                '\n' => screen.line_feed(),
                letter => screen.put(letter),
            }
        }
        let lines = screen.rows.iter().map(|row| row.iter().collect::<String>());
        lines
            .map(|line| line.trim_end().to_owned() + "\n")
            .collect()
    }

    fn put(&mut self, letter: char) {
        if self.column == self.width {
            self.column = 0;
            self.line_feed();
        }
        let row = &mut self.rows[self.row];
        row.resize(row.len().max(self.column + 1), ' ');
        row[self.column] = letter;
        self.column += 1;
    }

    fn line_feed(&mut self) {
        if self.row + 1 < self.rows.len() {
            self.row += 1;
        } else {
            self.rows.remove(0);
            self.rows.push(Vec::new());
        }
    }

    fn control(&mut self, letters: &mut std::str::Chars<'_>) {
        let mut number = String::new();
        let kind = loop {
            match letters.next() {
                // The rest of the escape sequence has not arrived yet.
                None => return,
                Some('[') if number.is_empty() => {}
                Some(digit) if digit.is_ascii_digit() || digit == ';' => number.push(digit),
                Some(kind) => break kind,
            }
        };
        match (kind, number.as_str()) {
            ('m', _) => {}
            ('F', count) => {
                let count = count.parse().unwrap_or(1);
                self.row = self.row.saturating_sub(count);
                self.column = 0;
            }
            ('J', "" | "0") => {
                self.rows[self.row].truncate(self.column);
                self.rows[self.row + 1..].iter_mut().for_each(Vec::clear);
            }
            ('A', count) => self.row = self.row.saturating_sub(count.parse().unwrap_or(1)),
            ('K', "2") => self.rows[self.row].clear(),
            ('K', "" | "0") => self.rows[self.row].truncate(self.column),
            (kind, number) => panic!("unknown control sequence {number}{kind}"),
        }
    }
}

/// A process that runs in a pseudo-terminal.
pub struct Terminal {
    shell: Child,
    pty: Arc<Pty>,
    written: Arc<Mutex<Vec<u8>>>,
    width: usize,
    height: usize,
}

impl Terminal {
    /// Starts `command`. Only its program, its arguments and its environment changes are used.
    pub fn start(command: &Command, width: usize, height: usize) -> Terminal {
        let (pty, pts) = pty_process::blocking::open().expect("a pseudo-terminal");
        let mut shell = pty_process::blocking::Command::new("sh")
            .arg("-c")
            .arg(format!(
                r#"stty rows {height} cols {width} -echo; exec "$0" "$@""#
            ))
            .arg(command.get_program())
            .args(command.get_args());
        for (name, value) in command.get_envs() {
            shell = match value {
                Some(value) => shell.env(name, value),
                None => shell.env_remove(name),
            };
        }
        let shell = shell.spawn(pts).expect("the shell starts");
        let pty = Arc::new(pty);
        let output = Arc::clone(&pty);
        let written = Arc::new(Mutex::new(Vec::new()));
        let keep = Arc::clone(&written);
        std::thread::spawn(move || {
            let mut buffer = [0; 4096];
            while let Ok(length @ 1..) = (&*output).read(&mut buffer) {
                let mut all = keep.lock().expect("nobody panics with it");
                all.extend_from_slice(&buffer[..length]);
            }
        });
        Terminal {
            shell,
            pty,
            written,
            width,
            height,
        }
    }

    pub fn written(&self) -> String {
        let all = self.written.lock().expect("nobody panics with it");
        String::from_utf8_lossy(&all).into_owned()
    }

    fn screen(&self) -> String {
        Screen::after(&self.written(), self.width, self.height)
    }

    /// Waits until the screen satisfies `is`, and returns its contents.
    pub fn wait_screen(&self, what: &str, is: impl Fn(&str) -> bool) -> String {
        let mut screen = String::new();
        wait_for(what, || {
            screen = self.screen();
            is(&screen)
        });
        screen
    }

    pub fn press(&mut self, key: u8) {
        (&*self.pty).write_all(&[key]).expect("a terminal");
    }

    /// Waits for the process to exit, and returns its exit code.
    fn wait(&mut self) -> Option<i32> {
        let mut code = None;
        wait_for("the program to end", || {
            let ended = self.shell.try_wait().expect("it is our child");
            code = ended.and_then(|status| status.code());
            // Also wait for the output thread, which drops its `pty` reference after the last read.
            ended.is_some() && Arc::strong_count(&self.pty) == 1
        });
        code
    }
}

impl Drop for Terminal {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("the screen:\n{}", self.screen());
        }
        let _ = self.shell.kill();
        let _ = self.shell.wait();
    }
}

fn count(text: &str, what: &str) -> usize {
    text.matches(what).count()
}

#[test]
fn in_a_terminal_one_table_is_redrawn_in_place_and_in_colour() {
    let up = Up::new(1);
    let mut command = up.command(&[]);
    command.env_remove("NO_COLOR");
    let mut terminal = Terminal::start(&command, 120, 30);
    let screen = terminal.wait_screen("a ready cluster", |screen| {
        // Wait until the leftover lines of the previous, longer table have been erased.
        let is_complete = count(screen, "to Disabled.") == 1;
        is_complete && screen.contains("ready 1/1") && screen.contains("now: nothing to do")
    });
    assert_eq!(count(&screen, "ORDINAL"), 1, "one table:\n{screen}");
    assert_eq!(count(&screen, "cluster demo in"), 1, "{screen}");
    assert!(screen.contains("\n* leader\n"), "{screen}");
    let drawn = count(&terminal.written(), "ORDINAL");
    assert!(drawn > 1, "the table was drawn {drawn} times");

    // An error makes the display longer. Once it is fixed, the extra lines must be erased.
    up.write_text("kind: KvCluster\nspec: [\n");
    let broken = terminal.wait_screen("the mistake", |screen| screen.contains("problem:"));
    assert_eq!(count(&broken, "ORDINAL"), 1, "{broken}");
    assert!(broken.contains("cluster.yaml:"), "{broken}");
    up.write(1);
    terminal.wait_screen("the same screen as before", |later| later == screen);

    let written = terminal.written();
    for (colour, what) in [("32", "good"), ("31", "wrong"), ("1", "the name")] {
        assert!(written.contains(&format!("\x1b[{colour}m")), "{what}");
    }
    terminal.press(0x03); // Ctrl-C
    assert_eq!(terminal.wait(), Some(0));
    let screen = terminal.screen();
    assert!(
        screen.contains("run the same command to resume"),
        "{screen}"
    );
    assert_eq!(count(&screen, "ORDINAL"), 1, "{screen}");
    assert_eq!(members_of(&up.data()), Vec::<u32>::new());
}

#[test]
fn small_terminal_shows_the_top_of_the_table_and_honors_no_color() {
    let up = Up::new(1);
    let mut command = up.command(&["--once", "--timeout=60s"]);
    command.env("NO_COLOR", "1");
    let mut terminal = Terminal::start(&command, 44, 9);
    assert_eq!(terminal.wait(), Some(0), "{}", terminal.written());
    let screen = terminal.screen();
    let written = terminal.written();
    assert!(count(&written, "ORDINAL") > 1, "{written:?}");
    assert_eq!(count(&screen, "ORDINAL"), 1, "{screen}");
    assert!(written.contains("ready 1/1"), "{written:?}");
    let is_colour = |sequence: &str| {
        let end = sequence.find(|letter: char| letter.is_ascii_alphabetic());
        end.is_some_and(|end| sequence.as_bytes()[end] == b'm')
    };
    assert!(!written.split('\x1b').skip(1).any(is_colour), "{written:?}");
}

#[test]
fn up_prints_no_escape_sequences_to_a_pipe() {
    let up = Up::new(1);
    let mut command = up.command(&["--once", "--timeout=60s"]);
    let output = command
        .env_remove("NO_COLOR")
        .output()
        .expect("the binary under test starts");
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    assert!(
        output.status.success() && text.contains("ready 1/1"),
        "{text}"
    );
    assert!(!text.contains('\x1b'), "{text:?}");
}

#[test]
fn missing_password_is_prompted_for_on_a_terminal() {
    let (_clusters, sh) = crate::process::partitions::pool("");
    let mut command = sh.command("user list");
    command.env_remove("QUORATE_PASSWORD");
    command.env("QUORATE_CONTEXTS", sh.0.path().join("contexts.json"));
    let mut terminal = Terminal::start(&command, 80, 24);
    terminal.wait_screen("the prompt", |screen| screen.contains("Password of root"));
    b"root\n".iter().for_each(|key| terminal.press(*key));
    assert_eq!(terminal.wait(), Some(0), "{}", terminal.written());
    assert!(terminal.written().contains("shop"));

    // Ctrl-C makes the command exit normally, after it has restored the terminal.
    let mut terminal = Terminal::start(&command, 80, 24);
    terminal.wait_screen("the prompt", |screen| screen.contains("Password of root"));
    terminal.press(3);
    assert_eq!(terminal.wait(), Some(2), "{}", terminal.written());
}
