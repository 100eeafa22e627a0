//! `quorate ls` and `quorate du`: show keys as a hierarchy, with the size of each prefix.

use std::ffi::OsString;
use std::os::unix::ffi::OsStrExt as _;

use clap::Args;
use quorate_api::client::KeyRange;
use quorate_api::inspect::v1::{Child, ChildrenRequest, Page};
use serde_json::{Map, Value, json};

use crate::client::{Client, rpc};
use crate::failure::Failure;
use crate::input::past::At;
use crate::options::{Common, Format};
use crate::output::{Printer, escaped, put_bytes, shown, size};

#[derive(Args, Debug)]
struct Folder {
    /// The key prefix, such as app/. Omit it to start at the top level.
    #[arg(value_name = "PREFIX", default_value = "", hide_default_value = true)]
    prefix: OsString,
    /// The separator between the levels of a key.
    #[arg(long, value_name = "TEXT", default_value = "/")]
    delimiter: OsString,
    #[command(flatten)]
    at: At,
}

/// Options of `ls`.
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  quorate ls                   list the top level
  quorate ls app/              list the level below app/
  quorate ls app/ --at 10m     list it as it was ten minutes ago
  quorate ls app/ -o simple    print only the names

The command stays fast with millions of keys under a prefix. Sizes are the disk space of keys and \
values, excluding older versions.")]
pub struct LsArgs {
    #[command(flatten)]
    folder: Folder,
    /// Maximum number of entries to show.
    #[arg(
        long,
        value_name = "N",
        default_value_t = 1000,
        value_parser = clap::value_parser!(u32).range(1..)
    )]
    limit: u32,
}

/// Options of `du`.
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  quorate du                         show the prefixes that use the most space
  quorate du /registry/ --depth 1    show the usage by Kubernetes resource

The total comes first, followed by the prefixes from largest to smallest. Sizes are the disk \
space of keys and values, excluding older versions. Only the first 10000 entries under each \
prefix are examined.")]
pub struct DuArgs {
    #[command(flatten)]
    folder: Folder,
    /// Number of key levels below the prefix to show.
    #[arg(long, value_name = "N", default_value_t = 2)]
    depth: u8,
    /// Maximum number of prefixes to show.
    #[arg(long, value_name = "N", default_value_t = 20)]
    limit: usize,
}

const LOOKED_AT_MAX: u32 = 10_000;

/// Lists one level in pages that are all read at one revision. In the result, `next` is not empty
/// if the limit cut the list short.
pub async fn children(client: &Client, mut request: ChildrenRequest) -> Result<Page, Failure> {
    let what = format!("prefix {}", shown(&request.prefix));
    let mut all = Page::default();
    loop {
        let call = rpc!(inspect.children(request.clone()));
        let page = client.read(&what, call).await?;
        request.limit = request.limit.saturating_sub(page.children.len() as u32);
        request.from = page.next.clone();
        request.revision = page.revision;
        all.next = page.next;
        all.revision = page.revision;
        all.children.extend(page.children);
        if all.next.is_empty() || request.limit == 0 {
            return Ok(all);
        }
    }
}

impl Folder {
    /// Lists the prefix in each partition that has such keys, and merges the lists in key order.
    async fn merged(
        &self,
        common: &Common,
        limit: u32,
        read: impl AsyncFn(&Client, ChildrenRequest) -> Result<Page, Failure>,
    ) -> Result<Page, Failure> {
        let client = Client::new(common)?;
        let prefix = self.prefix.as_bytes();
        let range = KeyRange::prefix(prefix);
        let mut scan = self.at.when().scan(&client, &range).await?;
        let mut pages = Vec::new();
        for (partition, revision) in scan.partitions().to_vec() {
            let request = ChildrenRequest {
                prefix: prefix.to_vec().into(),
                delimiter: self.delimiter.as_bytes().to_vec().into(),
                limit,
                revision,
                ..ChildrenRequest::default()
            };
            pages.push(read(&Client::of(&partition), request).await?);
        }
        Ok(pages.into_iter().reduce(merge).unwrap_or_default())
    }
}

fn merge(first: Page, second: Page) -> Page {
    let mut children = [first.children, second.children].concat();
    children.sort_by(|a, b| (&a.key, a.is_folder).cmp(&(&b.key, b.is_folder)));
    children.dedup_by(|child, sum| {
        let is_same = child.key == sum.key && child.is_folder == sum.is_folder;
        if is_same {
            sum.keys += child.keys;
            sum.bytes += child.bytes;
            sum.is_partial |= child.is_partial;
        }
        is_same
    });
    Page {
        children,
        next: first.next.max(second.next),
        revision: 0,
    }
}

pub async fn ls(args: LsArgs, common: &Common) -> Result<(), Failure> {
    let mut page = args.folder.merged(common, args.limit, children).await?;
    let shown = page.children.len().min(args.limit as usize);
    if let Some(next) = page.children.drain(shown..).next() {
        page.next = next.key;
    }
    let printer = Printer::new(common, Format::Table);
    if printer.format() == Format::Simple {
        page.children
            .iter()
            .try_for_each(|child| printer.bytes_line(&child.key))?;
    } else {
        print(&printer, &page)?;
    }
    if !page.next.is_empty() {
        eprintln!(
            "Showing the first {}. Raise --limit to see more.",
            args.limit
        );
    }
    Ok(())
}

pub async fn du(args: DuArgs, common: &Common) -> Result<(), Failure> {
    let read = async |client: &Client, request| largest(client, request, &args).await;
    let mut found = args.folder.merged(common, LOOKED_AT_MAX, read).await?;
    keep_largest(&mut found.children, args.limit);
    print(&Printer::new(common, Format::Table), &found)
}

/// Keeps the total and the `limit` largest prefixes, from largest to smallest.
fn keep_largest(children: &mut Vec<Child>, limit: usize) {
    children.sort_by_key(|child| std::cmp::Reverse(child.bytes));
    children.truncate(limit.saturating_add(1));
}

/// Returns the total of a prefix, followed by the largest folders below it.
async fn largest(
    client: &Client,
    mut request: ChildrenRequest,
    args: &DuArgs,
) -> Result<Page, Failure> {
    let mut found = total(client, &request).await?;
    request.revision = found.revision;
    let mut level = vec![request.prefix.clone()];
    for _ in 0..args.depth {
        let mut below = Vec::new();
        for prefix in level {
            request.prefix = prefix;
            let page = children(client, request.clone()).await?;
            below.extend(page.children.into_iter().filter(|child| child.is_folder));
        }
        found.children.extend(below.iter().cloned());
        // Expand only the prefixes that are shown, because a child is never larger than its parent.
        keep_largest(&mut found.children, args.limit);
        below.retain(|child| found.children.contains(child));
        level = below.into_iter().map(|child| child.key).collect();
    }
    Ok(found)
}

/// Returns a page whose only child has the total key count and size of the prefix.
async fn total(client: &Client, request: &ChildrenRequest) -> Result<Page, Failure> {
    let mut sum = Child {
        key: request.prefix.clone(),
        is_folder: true,
        ..Child::default()
    };
    // To get the total, list the prefix without its last byte, and use that byte as the delimiter.
    let last_bytes = request
        .prefix
        .last()
        .map_or(0..=u8::MAX, |last| *last..=*last);
    let before = request
        .prefix
        .slice(..request.prefix.len().saturating_sub(1));
    let mut revision = request.revision;
    let mut from = *last_bytes.start();
    loop {
        let one = ChildrenRequest {
            prefix: before.clone(),
            delimiter: vec![from].into(),
            from: [&before[..], &[from]].concat().into(),
            limit: 1,
            revision,
        };
        let page = children(client, one).await?;
        revision = page.revision;
        let Some(child) = page.children.first() else {
            break;
        };
        let byte = child.key.get(before.len()).copied().unwrap_or(from);
        if byte == from {
            sum.keys += child.keys;
            sum.bytes += child.bytes;
            sum.is_partial |= child.is_partial;
        }
        match byte.checked_add(u8::from(byte == from)) {
            Some(next) if last_bytes.contains(&next) => from = next,
            _ => break,
        }
    }
    Ok(Page {
        revision,
        children: vec![sum],
        ..Page::default()
    })
}

fn print(printer: &Printer, page: &Page) -> Result<(), Failure> {
    let row = |child: &Child| {
        let least = if child.is_partial { "≥" } else { "" };
        let keys = child.is_folder.then(|| format!("{least}{}", child.keys));
        let name = if child.key.is_empty() {
            "(all)".to_owned()
        } else {
            escaped(&child.key)
        };
        vec![
            format!("{least}{}", size(child.bytes.cast_signed())),
            keys.unwrap_or_default(),
            name,
        ]
    };
    let object = |child: &Child| {
        let mut object = Map::new();
        put_bytes(&mut object, "key", &child.key);
        let mut object = Value::Object(object);
        (object["is_folder"], object["is_partial"]) =
            (child.is_folder.into(), child.is_partial.into());
        (object["keys"], object["bytes"]) = (child.keys.into(), child.bytes.into());
        object
    };
    let children: Value = page.children.iter().map(object).collect();
    let document =
        json!({"revision": page.revision, "children": children, "more": !page.next.is_empty()});
    let rows = page.children.iter().map(row).collect();
    printer.records(&["SIZE", "KEYS", "NAME"], rows, &document)
}
