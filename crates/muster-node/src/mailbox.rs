//! An actor address that remains valid when the actor is restarted.

use parking_lot::RwLock;
use ractor::{ActorRef, Message};

/// The address of an actor's current instance.
pub(crate) struct Mailbox<M> {
    actor: RwLock<Option<ActorRef<M>>>,
}

impl<M> Default for Mailbox<M> {
    fn default() -> Self {
        Self {
            actor: RwLock::new(None),
        }
    }
}

impl<M> std::fmt::Debug for Mailbox<M> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Mailbox")
    }
}

impl<M: Message> Mailbox<M> {
    /// Registers the new instance of the actor. Each instance calls this when it starts.
    pub(crate) fn set_actor(&self, actor: ActorRef<M>) {
        *self.actor.write() = Some(actor);
    }

    /// Sends a message. Returns false if no instance is running; the next instance reads the current state when it
    /// starts.
    pub(crate) fn cast(&self, message: M) -> bool {
        match &*self.actor.read() {
            Some(actor) => actor.cast(message).is_ok(),
            None => false,
        }
    }

    /// Returns a reference to the most recently started instance of the actor.
    #[cfg(test)]
    pub(crate) fn actor(&self) -> Option<ActorRef<M>> {
        self.actor.read().clone()
    }
}
