//! Values that a worker's handlers share, indexed by type.

use std::any::{Any, TypeId};
use std::collections::HashMap;
use std::fmt;
use std::sync::Arc;

/// The values that a worker's handlers share, such as a connection pool, with at most one value per type.
#[derive(Clone, Default)]
pub(super) struct State(HashMap<TypeId, Arc<dyn Any + Send + Sync>>);

impl State {
    /// Inserts a value. Returns false if it replaced a value of the same type.
    pub(super) fn insert<T: Any + Send + Sync>(&mut self, value: T) -> bool {
        self.0.insert(TypeId::of::<T>(), Arc::new(value)).is_none()
    }

    pub(super) fn get<T: Any>(&self) -> Option<&T> {
        let value = self.0.get(&TypeId::of::<T>())?;
        (**value).downcast_ref()
    }
}

impl fmt::Debug for State {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "State({} values)", self.0.len())
    }
}
