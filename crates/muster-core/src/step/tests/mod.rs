//! Tests of durable steps.

mod function;
