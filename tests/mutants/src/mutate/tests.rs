//! Tests of the generated mutants.

use super::{Kind, find, write};

/// Returns the descriptions of the mutants in a function body, except for those that replace the whole body.
fn changes(body: &str) -> Vec<String> {
    let source = format!("fn f(&self) {{ {body} }}");
    let (mutants, _) = find("src/file.rs", &source, 1).expect("it parses");
    let inner = mutants.into_iter().filter(|mutant| mutant.kind != Kind::Body);
    inner.map(|mutant| mutant.change).collect()
}

/// Returns the generated source, with all mutants except `dropped`.
fn generate(source: &str, dropped: &[u32]) -> String {
    let (_, sites) = find("src/file.rs", source, 1).expect("it parses");
    let (text, _) = write(source, &sites, &dropped.iter().copied().collect());
    syn::parse_file(&text).expect("what is written parses");
    text
}

#[test]
fn each_operator_yields_expected_mutants() {
    for (body, expected) in [
        ("let x = a < b;", vec!["a <= b", "a >= b"]),
        ("let x = a != b;", vec!["a == b"]),
        ("let x = a + 1;", vec!["a - 1"]),
        ("let x = a && b;", vec!["a || b", "without a", "without b"]),
        ("let x = !a;", vec!["a without its !"]),
        ("a += b;", vec!["without a += b;", "a -= b"]),
        ("self.go(a);", vec!["without self.go(a);"]),
        ("if a { b } else { c }", vec!["if !(a)"]),
        (
            "match a { b if c => d, _ => e }",
            vec!["guard always, not c", "guard never, not c"],
        ),
    ] {
        assert_eq!(changes(body), expected, "{body}");
    }
}

#[test]
fn irrelevant_code_is_not_mutated() {
    for body in [
        "list.reserve(a + b);",
        "let x = Vec::with_capacity(a + b);",
        "const X: u32 = 1 + 2;",
        "let x = [0; 1 + 2];",
        "assert!(a == b);",
    ] {
        assert_eq!(changes(body), Vec::<String>::new(), "{body}");
    }
    for source in [
        "#[cfg(test)] mod tests { fn f() -> bool { a == b } }",
        "impl fmt::Display for A { fn fmt(&self) -> bool { a == b } }",
        "const fn f() -> bool { a == b }",
    ] {
        assert!(
            find("src/file.rs", source, 1).expect("it parses").0.is_empty(),
            "{source}"
        );
    }
}

#[test]
fn generated_source_contains_exactly_the_remaining_mutants() {
    let source = "fn f() -> bool { a < b }";
    assert_eq!(
        generate(source, &[]),
        "fn f() -> bool { if crate::mutant::on(1) { return true; } if crate::mutant::on(2) { return false; } \
         (match (&(a), &(b)) { (__left, __right) => if crate::mutant::on(3) { *__left <= *__right } else \
         if crate::mutant::on(4) { *__left >= *__right } else { *__left < *__right } }) }"
    );
    assert_eq!(generate(source, &[1, 2, 3, 4]), source, "without any, nothing changes");
    // Drop every combination of outer and nested mutants.
    let source = "fn f() { if a < b + 1 && !c { d += e - 1; } }";
    let (mutants, _) = find("src/file.rs", source, 1).expect("it parses");
    for dropped in 0..1_u32 << mutants.len() {
        let dropped: Vec<u32> = mutants
            .iter()
            .map(|mutant| mutant.id)
            .filter(|id| dropped >> (id - 1) & 1 == 1)
            .collect();
        let text = generate(source, &dropped);
        let present = mutants
            .iter()
            .filter(|mutant| text.contains(&format!("on({})", mutant.id)));
        assert_eq!(present.count(), mutants.len() - dropped.len(), "{text}");
    }
}
