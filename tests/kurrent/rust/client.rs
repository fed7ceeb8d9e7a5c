//! KurrentDB's Rust client. test_compiled.py sets KURRENTDB_URL, and LEADER_PID for the failover test.
use kurrentdb::*;
use std::time::{Duration, Instant};
use uuid::Uuid;

fn connect() -> Client {
    Client::new(std::env::var("KURRENTDB_URL").unwrap().parse().unwrap()).unwrap()
}

fn unique(prefix: &str) -> String {
    format!("{prefix}{}", Uuid::new_v4().simple())
}

fn event(kind: &str) -> EventData {
    EventData::json(kind, &serde_json::json!({})).unwrap().id(Uuid::new_v4())
}

fn kinds(events: &[ResolvedEvent]) -> Vec<&str> {
    events.iter().map(|each| each.event.as_ref().unwrap().event_type.as_str()).collect()
}

async fn append(client: &Client, stream: &str, state: StreamState, events: &[EventData]) -> Result<(u64, Position)> {
    let options = AppendToStreamOptions::default().stream_state(state);
    let result = client.append_to_stream(stream, &options, events.to_vec()).await?;
    Ok((result.next_expected_version, result.position))
}

async fn add(client: &Client, stream: &str, kind: &str) -> Position {
    append(client, stream, StreamState::Any, &[event(kind)]).await.unwrap().1
}

async fn read(client: &Client, stream: &str) -> Result<Vec<ResolvedEvent>> {
    let options = ReadStreamOptions::default().resolve_link_tos().requires_leader(true);
    let (mut source, mut events) = (client.read_stream(stream, &options).await?, Vec::new());
    while let Some(event) = source.next().await? {
        events.push(event);
    }
    Ok(events)
}

async fn next_two(mut subscription: Subscription) -> [ResolvedEvent; 2] {
    [subscription.next().await.unwrap(), subscription.next().await.unwrap()]
}

#[tokio::test]
async fn a_repeated_append_is_stored_once() {
    let client = connect();
    for state in [StreamState::NoStream, StreamState::Any] {
        let (stream, sent) = (unique("Order-"), [event("A"), event("B")]);
        let first = append(&client, &stream, state, &sent).await.unwrap();
        assert_eq!(append(&client, &stream, state, &sent).await.unwrap(), first);
        assert_eq!(first.0, 1);
        assert_eq!(kinds(&read(&client, &stream).await.unwrap()), ["A", "B"]);
    }
}

#[tokio::test]
async fn conflicts_are_reported_by_both_forms_of_append() {
    let (client, stream) = (connect(), unique("Order-"));
    let batch = client.batch_append(&Default::default()).await.unwrap();
    let sent = vec![event("A"), event("B")];
    for _ in 0..2 {
        let result = batch.append_to_stream(&stream, StreamState::NoStream, sent.clone()).await;
        assert_eq!(result.unwrap().current_revision(), Some(1));
    }
    let stale = StreamState::StreamRevision(0);
    assert!(batch.append_to_stream(&stream, stale, vec![event("C")]).await.is_err());
    match append(&client, &stream, stale, &[event("C")]).await {
        Err(Error::WrongExpectedVersion { expected, current }) => {
            assert_eq!((expected, current), (stale, CurrentRevision::Current(1)))
        }
        other => panic!("{other:?}"),
    }
    assert_eq!(kinds(&read(&client, &stream).await.unwrap()), ["A", "B"]);
}

#[tokio::test]
async fn views_resolve_to_their_events_and_resume_after_a_link() {
    let (client, category, paid) = (connect(), unique("Order"), unique("Paid"));
    add(&client, &format!("{category}-1"), "Placed").await;
    add(&client, &unique("Other-"), "Placed").await;
    add(&client, &format!("{category}-2"), &paid).await;
    let view = format!("$ce-{category}");
    let all = read(&client, &view).await.unwrap();
    assert_eq!(kinds(&all), ["Placed", &paid]);
    assert_eq!(kinds(&read(&client, &format!("$et-{paid}")).await.unwrap()), [&paid]);

    let after = StreamPosition::Position(all[0].link.as_ref().unwrap().revision);
    let options = SubscribeToStreamOptions::default().start_from(after).resolve_link_tos();
    let rest = client.subscribe_to_stream(view.as_str(), &options).await;
    add(&client, &format!("{category}-1"), "Shipped").await;
    assert_eq!(kinds(&next_two(rest).await), [&paid, "Shipped"]);
}

#[tokio::test]
async fn filters_select_by_type_and_by_stream() {
    let (client, category) = (connect(), unique("Order"));
    let after = StreamPosition::Position(add(&client, &unique("Other-"), "Marker").await);
    add(&client, &format!("{category}-1"), "Placed").await;
    add(&client, &unique("Other-"), "Shipped").await;
    add(&client, &format!("{category}-2"), "Paid").await;
    let (by_type, by_stream) = (SubscriptionFilter::on_event_type, SubscriptionFilter::on_stream_name);
    for (filter, expected) in [
        (by_type().regex("^P.*d$"), ["Placed", "Paid"]),
        (by_type().add_prefix("Sh").add_prefix("Pa"), ["Shipped", "Paid"]),
        (by_type().exclude_system_events(), ["Placed", "Shipped"]),
        (by_stream().add_prefix(&category), ["Placed", "Paid"]),
        (by_stream().regex("^(?!Order.*-1$)"), ["Shipped", "Paid"]),
    ] {
        let options = SubscribeToAllOptions::default().position(after).filter(filter);
        assert_eq!(kinds(&next_two(client.subscribe_to_all(&options).await).await), expected);
    }
}

#[tokio::test]
async fn metadata_and_deletion_take_effect() {
    let (client, name) = (connect(), unique("Order-"));
    let stream = name.as_str();
    assert!(matches!(read(&client, stream).await, Err(Error::ResourceNotFound)));
    append(&client, stream, StreamState::Any, &[event("A"), event("B")]).await.unwrap();
    let metadata = StreamMetadata::builder().truncate_before(1).build();
    client.set_stream_metadata(stream, &Default::default(), &metadata).await.unwrap();
    match client.get_stream_metadata(stream, &Default::default()).await.unwrap() {
        StreamMetadataResult::Success(found) => assert_eq!(found.metadata().truncate_before, Some(1)),
        other => panic!("{other:?}"),
    }
    assert_eq!(kinds(&read(&client, stream).await.unwrap()), ["B"]);
    client.delete_stream(stream, &Default::default()).await.unwrap();
    assert!(matches!(read(&client, stream).await, Err(Error::ResourceNotFound)));
    client.tombstone_stream(stream, &Default::default()).await.unwrap();
    assert!(matches!(read(&client, stream).await, Err(Error::ResourceDeleted)));
}

#[tokio::test]
async fn a_persistent_subscription_parks_and_replays() {
    let (client, name) = (connect(), unique("Order-"));
    let stream = name.as_str();
    let options = PersistentSubscriptionOptions::default()
        .start_from(StreamPosition::Start)
        .message_timeout(Duration::from_secs(600));
    client.create_persistent_subscription(stream, "billing", &options).await.unwrap();
    let again = client.create_persistent_subscription(stream, "billing", &options).await;
    assert!(matches!(again, Err(Error::ResourceAlreadyExists)));
    append(&client, stream, StreamState::Any, &[event("A"), event("B")]).await.unwrap();

    let mut member = client.subscribe_to_persistent_subscription(stream, "billing", &Default::default()).await.unwrap();
    let received = [member.next().await.unwrap(), member.next().await.unwrap()];
    assert_eq!(kinds(&received), ["A", "B"]);
    member.ack(&received[0]).await.unwrap();
    member.nack(&received[1], NakAction::Park, "later").await.unwrap();
    until_it_works(async || {
        let info = client.get_persistent_subscription_info(stream, "billing", &Default::default()).await?;
        (info.stats.parked_message_count == 1).then_some(()).ok_or(Error::ResourceNotFound)
    })
    .await;
    client.replay_parked_messages(stream, "billing", &Default::default()).await.unwrap();
    assert_eq!(kinds(&[member.next().await.unwrap()]), ["B"]);

    let listed = client.list_persistent_subscriptions_for_stream(stream, &Default::default()).await.unwrap();
    assert_eq!(listed.iter().map(|each| &each.group_name).collect::<Vec<_>>(), ["billing"]);
    client.delete_persistent_subscription(stream, "billing", &Default::default()).await.unwrap();
}

#[tokio::test]
async fn gossip_over_http_names_the_leader() {
    // This call ignores tlsCaFile.
    let url = std::env::var("KURRENTDB_URL").unwrap() + "&tlsVerifyCert=false";
    let members = operations::Client::new(url.parse().unwrap()).unwrap().read_gossip().await.unwrap();
    assert_eq!(members.iter().map(|each| each.state).collect::<Vec<_>>(), [operations::VNodeState::Leader]);
}

async fn until_it_works<T>(action: impl AsyncFn() -> Result<T>) -> T {
    let deadline = Instant::now() + Duration::from_secs(120);
    loop {
        match action().await {
            Ok(value) => return value,
            Err(error @ Error::WrongExpectedVersion { .. }) => panic!("{error}"),
            Err(error) => assert!(Instant::now() < deadline, "{error}"),
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

/// This client version stays with a dead node without repeating discovery, so each attempt gets a new client.
#[tokio::test]
#[ignore = "kills the leader of a cluster"]
async fn a_new_client_finds_the_new_leader_and_a_repeat_stays_idempotent() {
    let (before, after) = ([event("Before")], [event("After")]);
    let create = async || append(&connect(), "Order-1", StreamState::NoStream, &before).await;
    let first = until_it_works(&create).await;
    let kill = format!("kill -KILL {}", std::env::var("LEADER_PID").unwrap());
    assert!(std::process::Command::new("sh").args(["-c", &kill]).status().unwrap().success());
    assert_eq!(until_it_works(&create).await, first);
    until_it_works(async || append(&connect(), "Order-1", StreamState::StreamRevision(0), &after).await).await;
    assert_eq!(kinds(&until_it_works(async || read(&connect(), "Order-1").await).await), ["Before", "After"]);
}
