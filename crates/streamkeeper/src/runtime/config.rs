//! Configuration of a system.

use std::time::Duration;

use streamkeeper_supervisor::LONGEST_WAIT;

/// Declares a struct of settings. A field is written once, as `pub name: Type = default`, and gets
/// its default and a setter of the same name. Those in `without_setters` get no setter.
#[doc(hidden)]
#[macro_export]
macro_rules! settings {
    (
        $(#[$meta:meta])*
        pub struct $name:ident { $($(#[$doc:meta])* pub $field:ident: $type:ty = $default:expr,)* }
        $(without_setters { $($(#[$text:meta])* pub $plain:ident: $kind:ty = $initial:expr,)* })?
    ) => {
        $(#[$meta])*
        pub struct $name {
            $($(#[$doc])* pub $field: $type,)*
            $($($(#[$text])* pub $plain: $kind,)*)?
        }

        impl Default for $name {
            fn default() -> Self {
                Self { $($field: $default,)* $($($plain: $initial,)*)? }
            }
        }

        impl $name {$(
            #[doc = concat!("Sets [`", stringify!($field), "`](Self#structfield.", stringify!($field), ").")]
            #[must_use]
            pub fn $field(mut self, $field: $type) -> Self {
                self.$field = $field;
                self
            }
        )*}
    };
}

settings! {
    /// The limits and timeouts of a system. A duration above ten years, such as `Duration::MAX`,
    /// counts as ten years.
    ///
    /// Every field has a setter of the same name:
    ///
    /// ```
    /// use std::time::Duration;
    /// use streamkeeper::SystemConfig;
    ///
    /// let config =
    ///     SystemConfig::default().pending_bytes(64 << 20).dormant_after(Duration::from_secs(10));
    /// assert_eq!(config.pending_bytes, 64 << 20);
    /// ```
    #[derive(Debug, Clone, Copy, PartialEq, Eq)]
    #[non_exhaustive]
    pub struct SystemConfig {
        /// Maximum number of bytes of pending requests in the whole system. Default: 256 MiB.
        pub pending_bytes: usize = 256 << 20,
        /// Maximum number of bytes of pending requests at one stream, and so also of a single
        /// [append](crate::Streamkeeper::append). Default: 64 MiB.
        pub pending_bytes_per_stream: usize = 64 << 20,
        /// Maximum size in bytes of a live stream's tail cache, which holds its latest messages.
        /// Default: 64 KiB.
        pub recent_bytes_per_stream: usize = 64 << 10,
        /// Maximum size in bytes of all tail caches, including encoded copies for many readers.
        /// Beyond it, the caches of streams without readers at the tail are emptied. Default: 64
        /// MiB.
        pub recent_bytes: usize = 64 << 20,
        /// Maximum number of message bytes in one stream; appends beyond it are rejected. Retention
        /// frees space. Zero: no limit. Default: 0.
        pub stream_bytes: u64 = 0,
        /// Idle time after which a stream's actor is stopped. Zero: never. Default: 60 s.
        pub dormant_after: Duration = Duration::from_secs(60),
        /// Active-stream limit: beyond it, actors that are not in use are stopped at once. Default:
        /// 10,000.
        pub awake_streams: usize = 10_000,
        /// Time for which a request waits for a stream that is being restarted. Default: 5 s.
        pub restart_patience: Duration = Duration::from_secs(5),
        /// Time for which a producer's append after a sequence gap waits for an earlier one that
        /// was announced (see [`ServerExt::announce`](crate::server::ServerExt::announce)). If none
        /// was, a gap is rejected at once. For a request that came through a server it is rejected
        /// after some 50 ms, because an earlier append may be on its way but not announced yet.
        /// Zero: a gap is always rejected at once. Default: 5 s.
        pub gap_patience: Duration = Duration::from_secs(5),
        /// Time for which a stream is quarantined after too many crashes. Doubles with each
        /// quarantine that begins within the policy's period after the last one, up to 64 times.
        /// Zero: until [`lift_quarantine`](crate::Streamkeeper::lift_quarantine). Default: 60 s.
        pub quarantine_time: Duration = Duration::from_secs(60),
        /// Time limit for loading a stream from the storage when its actor starts. A load that
        /// misses it fails like one during an outage. Default: 60 s.
        pub start_timeout: Duration = Duration::from_secs(60),
        /// Time limit for each call and each commit of the storage, for a backend without timeouts
        /// of its own. A call that misses it fails like one during an outage; the outcome of a
        /// commit is then unknown. It also applies to erasures. Zero: no limit. Default: 0.
        pub storage_patience: Duration = Duration::ZERO,
        /// Interval at which retention looks for streams with messages to drop. Default: 30 s.
        pub retention_interval: Duration = Duration::from_secs(30),
        /// Maximum number of streams that retention searches concurrently for the messages to
        /// drop. Default: 5.
        pub compaction_workers: usize = 5,
        /// Maximum number of concurrent webhook calls; further calls are queued. Default: 256.
        pub webhook_calls: usize = 256,
        /// Maximum number of concurrent webhook calls to one host. Retries may use half of this
        /// limit, and half of `webhook_calls`. Default: 64.
        pub webhook_calls_per_host: usize = 64,
    }
    without_setters {
        /// Maximum number of busy streams that keep their actors; at least `awake_streams`.
        #[doc(hidden)]
        pub busy_streams: usize = 0,
    }
}

impl SystemConfig {
    /// Reduces the durations, so that the system can add each of them to a time.
    pub(super) fn with_capped_durations(mut self) -> Self {
        for duration in [
            &mut self.dormant_after,
            &mut self.restart_patience,
            &mut self.gap_patience,
            &mut self.quarantine_time,
            &mut self.start_timeout,
            &mut self.storage_patience,
            &mut self.retention_interval,
        ] {
            *duration = LONGEST_WAIT.min(*duration);
        }
        self
    }
}
