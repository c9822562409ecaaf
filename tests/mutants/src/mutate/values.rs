//! The values that can replace a function's body, by return type.

use syn::{GenericArgument, PathArguments, ReturnType, Type, TypePath};

/// Returns expressions that a function with this return type could return, or none if no plausible value is known.
/// Expressions that do not compile are dropped later.
pub fn of(output: &ReturnType) -> Vec<String> {
    match output {
        ReturnType::Default => vec!["()".to_owned()],
        ReturnType::Type(_, ty) => values(ty),
    }
}

fn values(ty: &Type) -> Vec<String> {
    match ty {
        Type::Tuple(tuple) => {
            let first: Option<Vec<String>> = tuple.elems.iter().map(|ty| values(ty).into_iter().next()).collect();
            first.map_or_else(Vec::new, |parts| match parts.as_slice() {
                [] => vec!["()".to_owned()],
                parts => vec![format!("({},)", parts.join(", "))],
            })
        }
        Type::Path(path) => of_path(path),
        Type::Reference(reference) if reference.mutability.is_none() => match &*reference.elem {
            Type::Slice(_) => vec!["&[]".to_owned()],
            Type::Path(path) if path.path.is_ident("str") => vec!["\"\"".to_owned()],
            _ => Vec::new(),
        },
        _ => Vec::new(),
    }
}

fn of_path(path: &TypePath) -> Vec<String> {
    let Some(last) = path.path.segments.last() else {
        return Vec::new();
    };
    let inner = || match &last.arguments {
        PathArguments::AngleBracketed(arguments) => arguments.args.iter().find_map(|argument| match argument {
            GenericArgument::Type(ty) => Some(values(ty)),
            _ => None,
        }),
        _ => None,
    };
    let wrapped = |wrap: &str| {
        let inner = inner().unwrap_or_default();
        inner.iter().map(|value| format!("{wrap}({value})")).collect::<Vec<_>>()
    };
    match last.ident.to_string().as_str() {
        "bool" => vec!["true".to_owned(), "false".to_owned()],
        "u8" | "u16" | "u32" | "u64" | "u128" | "usize" | "i32" | "i64" => vec!["0".to_owned(), "1".to_owned()],
        "Option" => std::iter::once("None".to_owned())
            .chain(wrapped("Some").into_iter().take(1))
            .collect(),
        "Result" => wrapped("Ok"),
        "Box" => wrapped("Box::new"),
        "Arc" => wrapped("std::sync::Arc::new"),
        _ => vec!["Default::default()".to_owned()],
    }
}
