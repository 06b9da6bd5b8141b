//! Items of `streamkeeper-storage-jetstream`.

use ::streamkeeper_storage_jetstream::*;

use super::{any, implements};

async fn items() {
    let _: Result<Vec<_>, streamkeeper_storage::StorageError> = direct_get(any(), any::<&str>(), any()).await;
    implements!(NatsOptions: Clone + Debug + Default + Send + Sync + Unpin);
    let _ = NatsOptions { servers: any::<Vec<String>>(), credentials: any::<Option<std::path::PathBuf>>(), ca: any::<Option<std::path::PathBuf>>(), certificate: any::<Option<std::path::PathBuf>>(), key: any::<Option<std::path::PathBuf>>(), ..Default::default() };
    let _: Result<_, ConnectError> = any::<&NatsOptions>().connect(any::<&str>()).await;
    implements!(AcquireError: Clone + Debug + Display + Error + Send + Sync + Unpin);
    let _ = AcquireError::NoSuchShard { shard: any::<u32>(), count: any::<u32>() };
    let _ = AcquireError::Unavailable { shard: any::<u32>(), reason: any::<String>() };
    match any::<AcquireError>() { AcquireError::NoSuchShard { .. } | AcquireError::Unavailable { .. } => {} _ => {} }
    implements!(ConnectError: Debug + Display + Error + Send + Sync + Unpin);
    let _ = ConnectError::Option(any::<String>());
    let _ = ConnectError::Credentials { path: any::<std::path::PathBuf>(), source: any::<std::io::Error>() };
    let _ = ConnectError::Connect { servers: any::<String>(), reason: any::<String>() };
    let _ = ConnectError::Version(any::<String>());
    let _ = ConnectError::JetStream { what: any::<String>(), reason: any::<String>() };
    let _ = ConnectError::Replicas(any::<u32>());
    let _ = ConnectError::Unsafe { stream: any::<String>(), what: any::<&'static str>() };
    match any::<ConnectError>() { ConnectError::Option(..) | ConnectError::Credentials { .. } | ConnectError::Connect { .. } | ConnectError::Version(..) | ConnectError::JetStream { .. } | ConnectError::Replicas(..) | ConnectError::Unsafe { .. } => {} _ => {} }
    implements!(JetStreamOptions: Clone + Debug + Default + Send + Sync + Unpin);
    let _ = JetStreamOptions { nats: any::<NatsOptions>(), prefix: any::<String>(), shards: any::<u32>(), replicas: any::<u32>(), cache_bytes: any::<u64>(), max_awake: any::<usize>(), ..Default::default() };
    implements!(Term: Clone + Copy + Debug + Display + PartialEq + Eq + PartialOrd + Ord + Hash + Send + Sync + Unpin);
    let _ = Term(any::<u64>());
    let _: u32 = shard_of(any::<&streamkeeper_protocol::StreamName>(), any::<u32>());
    implements!(ShardReplicas: Clone + Debug + PartialEq + Eq + Send + Sync + Unpin);
    let _ = ShardReplicas { count: any::<usize>(), behind: any::<Vec<String>>() };
    let _: Option<Vec<ShardReplicas>> = replicas(any(), any::<&str>()).await;
    implements!(JetStreamStorage: Send + Sync + Unpin);
    let _: Result<JetStreamStorage, ConnectError> = JetStreamStorage::connect(any::<JetStreamOptions>()).await;
    let _: u32 = any::<&JetStreamStorage>().shard_count();
    let _: Result<Term, AcquireError> = any::<&JetStreamStorage>().acquire(any::<u32>(), any::<&str>()).await;
    any::<&JetStreamStorage>().release(any::<u32>()).await;
    let _: bool = any::<&JetStreamStorage>().owns(any::<u32>());
    let _: Result<(), streamkeeper_storage::StorageError> = any::<&JetStreamStorage>().prove(any::<u32>()).await;
    let _: Option<Vec<u64>> = any::<&JetStreamStorage>().latest_terms().await;
    any::<&JetStreamStorage>().sent(any(), any::<bool>()).await;
    let _ = any::<&JetStreamStorage>().lost();
    let _: String = any::<&JetStreamStorage>().prefix();
    let _ = any::<&JetStreamStorage>().client();
}

fn futures_can_be_spawned() -> impl Send {
    items()
}
