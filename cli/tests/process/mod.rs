//! Real processes on loopback: killed, wiped, swapped and restarted while writers count what was
//! acknowledged. `QUORATE_TEST_ROUNDS` makes the loops longer (nightly runs use 20).

mod browsing;
mod coordination;
mod directories;
mod feature_level;
mod fixtures;
mod flags;
pub mod harness;
mod histories;
mod kill;
mod metrics;
mod moving;
mod pause;
mod replace;
mod returning;
mod scale;
mod shell;
mod short_form;
mod startup;
mod stop;
mod tls;
mod writers;
