//! ANSI colors, which are used only on a terminal and only if `NO_COLOR` is not set.

use std::io::IsTerminal as _;

/// Colors text if standard output is a terminal and `NO_COLOR` is unset or empty.
#[derive(Clone, Copy, Debug)]
pub struct Colours {
    on: bool,
}

impl Colours {
    pub fn of_stdout() -> Colours {
        let declined = std::env::var_os("NO_COLOR").is_some_and(|value| !value.is_empty());
        Colours {
            on: std::io::stdout().is_terminal() && !declined,
        }
    }

    /// Marks a healthy state or an added line.
    pub fn green(self, text: &str) -> String {
        self.paint("32", text)
    }

    /// Marks a state that may be temporary.
    pub fn yellow(self, text: &str) -> String {
        self.paint("33", text)
    }

    /// Marks an error or a removed line.
    pub fn red(self, text: &str) -> String {
        self.paint("31", text)
    }

    pub fn bold(self, text: &str) -> String {
        self.paint("1", text)
    }

    fn paint(self, code: &str, text: &str) -> String {
        if self.on {
            format!("\x1b[{code}m{text}\x1b[0m")
        } else {
            text.to_owned()
        }
    }
}
