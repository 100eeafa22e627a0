//! Black-box tests of certificate rotation on a small model of a Secret and its members. Golden
//! scripts and random moves drive the model, and the invariant is checked after every move.
//!
//! | Command | Effect |
//! |---|---|
//! | `members "a,b,c"` | creates the members, each with the current files |
//! | `steps` | runs rotation steps until it waits or is idle |
//! | `sync "a,b"` | these members load the current files |
//! | `down a`, `up a` | a member becomes unreachable; it restarts with the current files |
//! | `day N` | N days pass |
//! | `grace N` | clients that cannot be queried get N days in each phase |
//! | `request leaf\|authority` | requests one manual rotation |

use crate::certificates::{
    AuthorityFacts, Facts, LeafFacts, MemberFacts, Phase, Request, Signer, Step, Trust, next,
};
use goldenscript::{Command, Context, Runner};
use proptest::prelude::*;
use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::fmt::Write as _;

const DAY_S: i64 = 86_400;
const AUTHORITY_DAYS: i64 = 900;
const LEAF_DAYS: i64 = 90;
/// An upper bound on the number of steps in any rotation.
const STEPS_MAX: usize = 20;

/// The certificate files in the Secret, or as a member has loaded them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Files {
    leaf: Option<LeafFacts>,
    trusted: BTreeSet<String>,
}

#[derive(Clone, Debug)]
struct Member {
    files: Files,
    up: bool,
}

/// A model of the certificate Secrets and of the members that load them.
#[derive(Default)]
struct Model {
    now_s: i64,
    made: usize,
    issued: usize,
    phase: Phase,
    current: Option<AuthorityFacts>,
    next: Option<AuthorityFacts>,
    secret: Files,
    members: BTreeMap<String, Member>,
    request: Option<Request>,
    /// The grace period of clients in each phase, in days. `since_s` is the start of the phase.
    grace_days: i64,
    since_s: i64,
}

fn hash(trusted: &BTreeSet<String>) -> String {
    trusted.iter().cloned().collect::<Vec<_>>().join("+")
}

impl Model {
    fn trust(&self, trust: Trust) -> BTreeSet<String> {
        let name = |authority: &Option<AuthorityFacts>| {
            authority
                .iter()
                .map(|facts| facts.subject.clone())
                .collect::<BTreeSet<_>>()
        };
        let current = name(&self.current);
        let next = name(&self.next);
        match trust {
            Trust::Current => current,
            Trust::Both => current.union(&next).cloned().collect(),
            Trust::Next => next,
        }
    }

    fn facts(&self) -> Facts {
        let report = |member: &Member| {
            let serial = member.files.leaf.as_ref().map_or("", |leaf| &leaf.serial);
            member
                .up
                .then(|| (serial.to_owned(), hash(&member.files.trusted)))
        };
        Facts {
            now_s: self.now_s,
            phase: self.phase,
            current: self.current.clone(),
            next: self.next.clone(),
            hashes: [Trust::Current, Trust::Both, Trust::Next]
                .map(|trust| hash(&self.trust(trust))),
            leaf: self.secret.leaf.clone(),
            bundle: hash(&self.secret.trusted),
            members: self
                .members
                .iter()
                .map(|(name, member)| MemberFacts {
                    name: name.clone(),
                    report: report(member),
                })
                .collect(),
            request: self.request,
            held_for: Vec::new(),
            held_until_s: self.since_s + self.grace_days * DAY_S,
        }
    }

    fn make(&mut self) -> AuthorityFacts {
        self.made += 1;
        AuthorityFacts {
            subject: format!("ca{}", self.made),
            not_before_s: self.now_s,
            not_after_s: self.now_s + AUTHORITY_DAYS * DAY_S,
        }
    }

    /// Applies one step. Returns false if the step only waits.
    fn apply(&mut self, step: &Step) -> bool {
        match step {
            Step::CreateAuthority => self.current = Some(self.make()),
            Step::CreateNext => {
                self.next = Some(self.make());
                self.request = None;
            }
            Step::WriteBundle(trust) => self.secret.trusted = self.trust(*trust),
            Step::IssueLeaf(signer) => {
                let signer = match signer {
                    Signer::Current => &self.current,
                    Signer::Next => &self.next,
                };
                let signer = signer.clone().expect("the signer exists");
                self.issued += 1;
                self.request = self.request.filter(|request| *request != Request::Leaf);
                self.secret.leaf = Some(LeafFacts {
                    serial: format!("leaf{}", self.issued),
                    not_before_s: self.now_s,
                    not_after_s: signer.not_after_s.min(self.now_s + LEAF_DAYS * DAY_S),
                    issuer: signer.subject,
                    names_fit: true,
                });
            }
            Step::Enter(phase) => (self.phase, self.since_s) = (*phase, self.now_s),
            Step::Finish => {
                self.current = self.next.take();
                self.phase = Phase::Stable;
            }
            Step::Wait { .. } | Step::Rest { .. } => return false,
        }
        true
    }

    fn sync(&mut self, name: &str) {
        let files = self.secret.clone();
        if let Some(member) = self.members.get_mut(name)
            && member.up
        {
            member.files = files;
        }
    }

    /// Checks that every leaf in use verifies against every bundle in use. Expiry is not checked.
    fn check(&self) -> Result<(), String> {
        let running = || self.members.iter().filter(|(_, member)| member.up);
        for (shower, shown) in running() {
            let Some(leaf) = &shown.files.leaf else {
                continue;
            };
            for (verifier, verifying) in running() {
                if !verifying.files.trusted.contains(&leaf.issuer) {
                    return Err(format!(
                        "{verifier} trusts {:?} and refuses {shower}, whose leaf is of {}",
                        verifying.files.trusted, leaf.issuer
                    ));
                }
            }
        }
        Ok(())
    }
}

impl Runner for Model {
    type Command = Command;

    fn run(&mut self, command: &Command, _: &Context) -> Result<String, Box<dyn Error>> {
        let argument = command.consume_args().next_pos().unwrap_or_default();
        let names: Vec<String> = argument.split(',').map(str::to_owned).collect();
        let mut output = String::new();
        match command.name.as_str() {
            "members" => {
                for name in names {
                    let files = self.secret.clone();
                    self.members.insert(name, Member { files, up: true });
                }
            }
            "steps" => {
                for _ in 0..STEPS_MAX {
                    let step = next(&self.facts());
                    match &step {
                        Step::Rest { until_s } => {
                            writeln!(output, "rest until day {}", until_s / DAY_S)?;
                        }
                        Step::Wait { what: "time", .. } => writeln!(output, "wait for a while")?,
                        Step::Wait { members, what } => {
                            writeln!(output, "wait for the {what} of {}", members.join(", "))?;
                        }
                        step => writeln!(output, "{step:?}")?,
                    }
                    if !self.apply(&step) {
                        return Ok(output);
                    }
                    self.check()?;
                }
                return Err(format!("no end after {STEPS_MAX} steps:\n{output}").into());
            }
            "sync" => names.iter().for_each(|name| self.sync(name)),
            "down" | "up" => {
                for name in &names {
                    let member = self.members.get_mut(name).ok_or("no such member")?;
                    member.up = command.name == "up";
                    self.sync(name);
                }
            }
            "day" => self.now_s += names[0].parse::<i64>()? * DAY_S,
            "grace" => self.grace_days = names[0].parse()?,
            "request" => {
                self.request = Some(match names[0].as_str() {
                    "leaf" => Request::Leaf,
                    "authority" => Request::Authority,
                    other => return Err(format!("unknown request {other}").into()),
                });
            }
            other => return Err(format!("unknown command {other}").into()),
        }
        self.check()?;
        Ok(output)
    }
}

#[test]
fn certificate_rotation_scripts_match_their_golden_output() {
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/certificates");
    let entries = std::fs::read_dir(folder).expect("tests/certificates");
    let mut paths: Vec<_> = entries.map(|entry| entry.expect("entry").path()).collect();
    paths.sort();
    assert!(paths.len() >= 4, "only {} scripts were found", paths.len());
    for path in paths {
        let text = std::fs::read_to_string(&path).expect("script");
        assert!(
            text.starts_with("# "),
            "{path:?} does not begin with a sentence"
        );
        goldenscript::run(&mut Model::default(), &path).expect("script");
    }
}

#[derive(Clone, Debug)]
enum Move {
    Step,
    /// The operator plans a step but crashes before applying it.
    Lost,
    Sync(usize),
    Down(usize),
    Up(usize),
    Days(i64),
    Ask(Request),
}

fn moves() -> impl Strategy<Value = Vec<Move>> {
    let member = || 0..3usize;
    let one = prop_oneof![
        8 => Just(Move::Step),
        1 => Just(Move::Lost),
        6 => member().prop_map(Move::Sync),
        1 => member().prop_map(Move::Down),
        2 => member().prop_map(Move::Up),
        1 => (1..20i64).prop_map(Move::Days),
        1 => Just(Move::Ask(Request::Leaf)),
        1 => Just(Move::Ask(Request::Authority)),
    ];
    proptest::collection::vec(one, 1..200)
}

const NAMES: [&str; 3] = ["a", "b", "c"];

proptest! {
    #[test]
    fn members_trust_each_other_in_any_order_of_ca_rotation_events(moves in moves()) {
        let mut model = Model::default();
        while model.secret.leaf.is_none() {
            let step = next(&model.facts());
            model.apply(&step);
        }
        for name in NAMES {
            let files = model.secret.clone();
            model.members.insert(name.to_owned(), Member { files, up: true });
        }
        for (number, one) in moves.iter().enumerate() {
            match one {
                Move::Step => drop(model.apply(&next(&model.facts()))),
                Move::Lost => drop(next(&model.facts())),
                Move::Sync(member) => model.sync(NAMES[*member]),
                Move::Down(member) => model.members.get_mut(NAMES[*member]).unwrap().up = false,
                Move::Up(member) => {
                    model.members.get_mut(NAMES[*member]).unwrap().up = true;
                    model.sync(NAMES[*member]);
                }
                Move::Days(days) => model.now_s += days * DAY_S,
                Move::Ask(request) => model.request = Some(*request),
            }
            let verdict = model.check();
            prop_assert!(verdict.is_ok(), "move {number}: {verdict:?}");
        }
        // With no more faults and all members up, the rotation must settle on one CA.
        for _ in 0..4 * STEPS_MAX {
            NAMES.iter().for_each(|name| {
                model.members.get_mut(*name).unwrap().up = true;
                model.sync(name);
            });
            let step = next(&model.facts());
            model.apply(&step);
        }
        let step = next(&model.facts());
        prop_assert!(matches!(step, Step::Rest { .. }), "{step:?}");
        prop_assert_eq!((model.phase, &model.next), (Phase::Stable, &None));
    }
}
