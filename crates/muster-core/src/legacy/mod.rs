//! The rules of earlier feature levels, under which old log entries are applied. They must never change.

mod timers;
