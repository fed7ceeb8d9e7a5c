// Appends an event with KurrentDB's Rust client, and reads it back. It uses the crates kurrentdb, serde_json, tokio and uuid.
use kurrentdb::{AppendToStreamOptions, Client, EventData, StreamState};

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let client = Client::new("kurrentdb://127.0.0.1:7001?tls=false".parse()?)?;
    let stream = format!("Order-{}", uuid::Uuid::new_v4());
    let placed = EventData::json("OrderPlaced", &serde_json::json!({"total": 12}))?;
    let options = AppendToStreamOptions::default().stream_state(StreamState::NoStream);
    client.append_to_stream(stream.as_str(), &options, placed).await?;

    let mut events = client.read_stream(stream.as_str(), &Default::default()).await?;
    while let Some(resolved) = events.next().await? {
        let event = resolved.get_original_event();
        println!("{} {}", event.revision, event.event_type);
    }
    Ok(())
}
