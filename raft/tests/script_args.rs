//! Parses the arguments of a command in a golden script.

use goldenscript::{Argument, Command};
use quorate_raft::MemberId;
use std::collections::{BTreeMap, VecDeque};
use std::error::Error;

pub type Result<T> = std::result::Result<T, Box<dyn Error>>;

/// The positional and `key=value` arguments of a script command.
pub struct Args {
    pub words: VecDeque<String>,
    keys: BTreeMap<String, String>,
    /// The `voter=`, `learner=` and `remove=` arguments of a `change` command, in order.
    pub changes: Vec<(String, String)>,
}

impl Args {
    pub fn of(command: &Command) -> Self {
        let mut args = Self {
            words: VecDeque::new(),
            keys: BTreeMap::new(),
            changes: Vec::new(),
        };
        for arg in &command.args {
            match arg {
                Argument::Positional(word) => args.words.push_back(word.clone()),
                Argument::KeyValue(key, value)
                    if matches!(key.as_str(), "voter" | "learner" | "remove") =>
                {
                    args.changes.push((key.clone(), value.clone()));
                }
                Argument::KeyValue(key, value) => {
                    args.keys.insert(key.clone(), value.clone());
                }
                other => panic!("an argument of a new kind: {other}"),
            }
        }
        args
    }

    pub fn word(&mut self) -> Result<String> {
        self.words
            .pop_front()
            .ok_or_else(|| "an argument is missing".into())
    }

    pub fn id(&mut self) -> Result<MemberId> {
        Ok(MemberId(self.word()?.parse()?))
    }

    pub fn key(&mut self, key: &str) -> Option<String> {
        self.keys.remove(key)
    }

    pub fn number(&mut self, key: &str) -> Result<Option<u64>> {
        Ok(self.key(key).map(|text| text.parse()).transpose()?)
    }

    pub fn ids(&mut self, key: &str) -> Result<Option<Vec<MemberId>>> {
        self.key(key).map(|text| ids(&text)).transpose()
    }

    pub fn member(&mut self, key: &str) -> Result<MemberId> {
        let number = self
            .number(key)?
            .ok_or_else(|| format!("{key}= is missing"))?;
        Ok(MemberId(number))
    }

    pub fn end(self) -> Result<()> {
        if let Some(word) = self.words.front() {
            return Err(format!("what does {word} mean?").into());
        }
        match self.keys.first_key_value() {
            Some((key, _)) => Err(format!("what does {key}= mean?").into()),
            None => Ok(()),
        }
    }
}

fn ids(text: &str) -> Result<Vec<MemberId>> {
    text.split('/')
        .map(|id| Ok(MemberId(id.parse()?)))
        .collect()
}
