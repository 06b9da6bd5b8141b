//! The guarantees of `Storage` as tests, which each backend runs in its own test module.
//!
//! ```text
//! streamkeeper_storage::storage_contract!(async { MyStorage::new() });
//! ```
//!
//! To add a guarantee, add a function here first. Each function takes an empty storage and panics
//! if the storage breaks the contract.

mod commits;
mod erasing;
mod forks;
mod listing;
mod numbers;
mod reads;
mod removal;
mod runs;
mod writer;

pub use self::commits::*;
pub use self::erasing::*;
pub use self::forks::*;
pub use self::listing::*;
pub use self::numbers::*;
pub use self::reads::*;
pub use self::removal::*;
pub use self::runs::*;

/// Expands to one `#[tokio::test]` for each function of [`contract`](self). Each test gets its own
/// storage from the given future.
///
/// The tests demand a new [run](crate::Storage::run) at each start. Add the argument `without_runs`
/// only for a backend that is in memory, or that has a run only after it has lost data.
#[macro_export]
macro_rules! storage_contract {
    ($new:expr) => {
        $crate::storage_contract!($new, without_runs);
        #[tokio::test]
        async fn each_start_has_its_own_run() {
            let first = $crate::contract::a_run_lasts_and_is_not_hidden(&$new.await).await;
            let second = $crate::contract::a_run_lasts_and_is_not_hidden(&$new.await).await;
            $crate::contract::each_start_has_its_own_run(first, second);
        }
    };
    ($new:expr, without_runs) => {
        $crate::storage_contract!(@each $new;
            a_created_stream_is_loaded
            a_name_is_created_once
            records_fold_into_the_state_that_is_loaded
            a_commit_must_follow_the_last_record
            commits_may_be_in_flight_one_upon_the_other
            messages_are_read_in_order_and_in_pages
            reads_begin_at_the_message_that_holds_the_position
            a_read_ends_at_its_until
            a_large_message_is_a_page_of_its_own
            what_files_hold_is_what_is_read
            a_refused_commit_changes_nothing
            producers_keep_their_notes
            streams_keep_their_run_points
            a_run_lasts_and_is_not_hidden
            a_deleted_stream_is_gone_and_its_name_is_free
            a_soft_deleted_stream_stays_readable_until_its_last_fork_lets_go
            a_fork_holds_its_own_data_from_its_point_on
            truncation_drops_the_beginning
            truncation_leaves_to_forks_what_they_keep
            forks_read_and_number_what_they_inherit
            scheduled_streams_are_listed
            names_are_listed_sorted_in_pages
            sizes_are_listed_like_names
            streams_do_not_disturb_each_other
            history_reads_back_whole
            known_numbers_count_all_messages_before
            messages_that_only_forks_read_keep_their_numbers
            erasing_changes_only_the_given_messages
            a_soft_deleted_stream_can_be_erased
            erasing_ended_streams_changes_no_other
        );
        #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
        async fn a_read_beside_a_deletion_is_whole_or_not_found() {
            let storage = ::std::sync::Arc::new($new.await);
            $crate::contract::a_read_beside_a_deletion_is_whole_or_not_found(storage).await;
        }
    };
    (@each $new:expr; $($test:ident)*) => {
        $(
            #[tokio::test]
            async fn $test() {
                $crate::contract::$test(&$new.await).await;
            }
        )*
    };
}
