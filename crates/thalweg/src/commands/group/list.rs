//! `thalweg group ls`: the consumer groups and KCL applications of one stream, or of all.

use futures::StreamExt;
use thalweg_client::readers::ReaderKind;
use thalweg_client::{CallError, Reason, StreamName};

use super::{ListArgs, kcl, show};
use crate::cli::Format;
use crate::output::{print_text, tell};

/// Streams that are asked at the same time.
const CALLS_MAX: usize = 16;

pub(super) async fn run(ListArgs { common: args, kcl }: ListArgs) -> anyhow::Result<()> {
    let cluster = args.connect.open_for_any(args.stream()).await?;
    let named = args.stream().map(|stream| &**stream);
    if kcl {
        if let Some(stream) = named {
            // Health omits a stream that is missing or forbidden, whereas this call fails.
            cluster.wait("listing the KCL applications", cluster.client().kcl_applications(stream)).await?;
        }
        return Ok(kcl::list(&kcl::find(&cluster, named, "").await?, args.output.format())?);
    }
    let streams = match named {
        Some(stream) => vec![stream.clone()],
        None => {
            let all = cluster.wait("listing the streams", cluster.streams().list()).await?;
            all.into_iter().map(|stream| stream.name).collect()
        }
    };
    let listing = of_each(&streams, async |stream| match cluster.client().groups().list(stream).await {
        Err(error)
            if named.is_none() && matches!(error.reason(), Some(Reason::StreamNotFound | Reason::PermissionDenied)) =>
        {
            tell(&format!("the groups of `{stream}` are not shown: {error}"));
            Ok(Vec::new())
        }
        listed => listed,
    });
    let groups = cluster.wait("listing the consumer groups", listing).await?;
    let health = |kind| cluster.health(move |all| all.of_kind(kind).of_stream(named));
    show::groups(&groups, Some(&health(ReaderKind::Group).await), args.output.format())?;
    // Scripts read a group from each line of JSON.
    if args.output.format() == Format::Json {
        return Ok(());
    }
    match kcl::find(&cluster, named, "").await {
        Ok(applications) if applications.is_empty() => {}
        Ok(applications) => {
            print_text("\n")?;
            kcl::list(&applications, Format::Table)?;
        }
        Err(error) => tell(&format!("KCL applications are not shown: {error}")),
    }
    Ok(())
}

/// What `list` returns for each stream, in the order of the streams.
pub(super) async fn of_each<T>(
    streams: &[StreamName],
    list: impl AsyncFn(&StreamName) -> Result<Vec<T>, CallError>,
) -> Result<Vec<(StreamName, T)>, CallError> {
    let list = &list;
    let calls = streams.iter().map(|stream| async move { (stream, list(stream).await) });
    let mut answers = futures::stream::iter(calls).buffered(CALLS_MAX);
    let mut all = Vec::new();
    while let Some((stream, answer)) = answers.next().await {
        all.extend(answer?.into_iter().map(|one| (stream.clone(), one)));
    }
    Ok(all)
}
