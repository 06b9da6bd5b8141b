//! Items of `streamkeeper-cluster`.

use ::streamkeeper_cluster::*;

use super::{any, implements};

async fn items() {
    { use ::streamkeeper_cluster::{ConnectError, InCluster, JetStreamOptions, NatsOptions}; }
    implements!(Arrival: Clone + Debug + Default + PartialEq + Eq + Send + Sync + Unpin);
    let _ = Arrival { hops: any::<u8>(), client: any::<Option<std::net::IpAddr>>(), certificate: any::<Option<std::sync::Arc<[String]>>>(), ..Default::default() };
    let _: Vec<Option<&str>> = assign(any::<&[&str]>(), any::<&[Option<&str>]>());
    implements!(Agreed: Clone + Debug + Send + Sync + Unpin);
    let _: &Vec<u8> = &any::<Agreed>().value;
    implements!(BucketError: Clone + Debug + Display + Error + Send + Sync + Unpin);
    implements!(ClusterBucket: Clone + Debug + Send + Sync + Unpin);
    let _: Result<ClusterBucket, BucketError> = ClusterBucket::of(any::<&streamkeeper_storage_jetstream::JetStreamStorage>()).await;
    let _: Result<ClusterBucket, BucketError> = ClusterBucket::connect(any::<&streamkeeper_storage_jetstream::NatsOptions>(), any::<String>()).await;
    let _: Result<std::collections::BTreeMap<String, Sighting>, BucketError> = any::<&ClusterBucket>().sightings(any::<std::time::Duration>()).await;
    let _: Result<(), BucketError> = any::<&ClusterBucket>().forget(any::<&str>()).await;
    let _: Option<Vec<streamkeeper_storage_jetstream::ShardReplicas>> = any::<&ClusterBucket>().replicas().await;
    let _: Result<(), BucketError> = any::<&ClusterBucket>().drain(any::<&str>(), any::<bool>()).await;
    let _: Result<bool, BucketError> = any::<&ClusterBucket>().is_drained(any::<&str>()).await;
    let _: Result<(), BucketError> = any::<&ClusterBucket>().replace(any::<&str>(), any::<Vec<u8>>(), any::<&Agreed>()).await;
    implements!(Sighting: Clone + Debug + Send + Sync + Unpin);
    let _ = Sighting { member: any::<Member>(), lives: any::<bool>(), drained: any::<bool>() };
    implements!(Member: Clone + Debug + PartialEq + Eq + Send + Sync + Unpin);
    let _ = Member { url: any::<String>(), shards: any::<std::collections::BTreeMap<u32, u64>>(), leaving: any::<bool>(), start: any::<u64>(), beat: any::<u64>() };
    implements!(ClusterStorage: Clone + Debug + Send + Sync + Unpin);
    let _: Result<ClusterStorage, streamkeeper_storage_jetstream::ConnectError> = ClusterStorage::connect(any::<streamkeeper_storage_jetstream::JetStreamOptions>()).await;
    let _: ClusterStorage = ClusterStorage::new(any::<std::sync::Arc<streamkeeper_storage_jetstream::JetStreamStorage>>());
    implements!(TrustError: Debug + Display + Error + Send + Sync + Unpin);
    implements!(ClusterOptions: Clone + Debug + Send + Sync + Unpin);
    let _ = ClusterOptions { node: any::<String>(), url: any::<String>(), ca: any::<Option<std::path::PathBuf>>(), lease: any::<std::time::Duration>(), redirect: any::<bool>() };
    let _: ClusterOptions = ClusterOptions::new(any::<&str>(), any::<&str>());
    implements!(JoinError: Debug + Display + Error + Send + Sync + Unpin);
    let _ = JoinError::from(any::<BucketError>());
    let _ = JoinError::from(any::<TrustError>());
    let _ = JoinError::from(any::<streamkeeper_supervisor::ChildStartError>());
    let _ = JoinError::Name(any::<String>());
    let _ = JoinError::NameTaken { name: any::<String>(), url: any::<String>() };
    let _ = JoinError::Bucket(any::<BucketError>());
    let _ = JoinError::Trust(any::<TrustError>());
    let _ = JoinError::Tree(any::<streamkeeper_supervisor::ChildStartError>());
    match any::<JoinError>() { JoinError::Name(..) | JoinError::NameTaken { .. } | JoinError::Bucket(..) | JoinError::Trust(..) | JoinError::Tree(..) => {} _ => {} }
    implements!(Cluster: Clone + Debug + Send + Sync + Unpin);
    let _: bool = any::<&Cluster>().is_asked(any::<&str>(), any());
    let _ = any::<&Cluster>().answer(any()).await;
    let _: Option<Arrival> = any::<&Cluster>().arrival(any());
    let _ = any::<&Cluster>().serve(any::<&streamkeeper_http::StreamService>(), any(), any::<Arrival>()).await;
    let _: Result<Cluster, JoinError> = Cluster::join(any::<ClusterOptions>(), any::<ClusterStorage>(), any::<streamkeeper::Streamkeeper>()).await;
    let _: Result<(), TrustError> = any::<&Cluster>().read_certificates().await;
    any::<&Cluster>().leave(any::<std::time::Duration>()).await;
    any::<&Cluster>().stop(any::<std::time::Duration>()).await;
    any::<&Cluster>().shutdown(any::<std::time::Duration>()).await;
    let _: ClusterStatus = any::<&Cluster>().status();
    implements!(ClusterStatus: Clone + Debug + Send + Sync + Unpin);
    let _ = ClusterStatus { node: any::<String>(), serves: any::<bool>(), nodes: any::<Vec<NodeStatus>>(), without_owner: any::<Vec<u32>>() };
    implements!(NodeStatus: Clone + Debug + Send + Sync + Unpin);
    let _ = NodeStatus { name: any::<String>(), url: any::<String>(), shards: any::<Vec<u32>>(), drains: any::<bool>() };
}

fn futures_can_be_spawned() -> impl Send {
    items()
}
