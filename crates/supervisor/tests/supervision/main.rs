//! Supervision from an observer's point of view: real actors and supervisors, in paused time.

mod closing;
mod dynamic;
mod introspection;
mod lookup;
mod nested;
mod one_child;
mod overlapping;
mod probe;
mod quarantine;
mod starts;
mod static_supervisor;
mod stopped;
mod task_children;
mod task_scope;
