//! Finds the mutation sites in a source file.

use std::collections::BTreeMap;
use std::ops::Range;

use anyhow::Context;
use syn::spanned::Spanned;
use syn::visit::{self, Visit};
use syn::{Attribute, BinOp, Block, Expr, Meta, ReturnType, Signature, Stmt, UnOp};

use crate::mutate::{Kind, Mutant, Part, Site, values};

/// Functions that affect only performance. Calls to them are not mutated.
const PERFORMANCE_ONLY: &[&str] = &["reserve", "shrink_to_fit", "shrink_to", "with_capacity"];
/// Traits that only produce human-readable output. Their implementations are not mutated.
const FORMATTING_TRAITS: &[&str] = &["Debug", "Display", "Error"];

/// Returns the mutants of a source file, with ids starting at `next`, and the source ranges that must be rewritten to
/// insert them.
pub fn find(file: &str, source: &str, next: u32) -> anyhow::Result<(Vec<Mutant>, Vec<Site>)> {
    let tree = syn::parse_file(source).with_context(|| file.to_owned())?;
    let mut finder = Finder {
        file,
        source,
        next,
        owner: String::new(),
        function: String::new(),
        names: BTreeMap::new(),
        mutants: Vec::new(),
        sites: Vec::new(),
    };
    finder.visit_file(&tree);
    let mut sites = finder.sites;
    // Sort outer sites before the sites that they contain. For equal ranges, the site that was found first is the outer
    // one.
    sites.sort_by_key(|site| (site.range.start, std::cmp::Reverse(site.range.end)));
    Ok((finder.mutants, sites))
}

struct Finder<'a> {
    file: &'a str,
    source: &'a str,
    next: u32,
    /// The type whose methods are being visited, followed by `::`.
    owner: String,
    function: String,
    /// How often each mutant name has occurred, so that duplicates can be numbered.
    names: BTreeMap<String, u32>,
    mutants: Vec<Mutant>,
    sites: Vec<Site>,
}

fn range(of: &impl Spanned) -> Range<usize> {
    of.span().byte_range()
}

fn without_parentheses(expr: &Expr) -> &Expr {
    match expr {
        Expr::Paren(inner) => without_parentheses(&inner.expr),
        expr => expr,
    }
}

/// Returns whether an item has a `#[test]` or `#[cfg(...)]` attribute. Such items are not mutated.
fn is_excluded(attributes: &[Attribute]) -> bool {
    attributes.iter().any(|attribute| match &attribute.meta {
        Meta::List(list) => list.path.is_ident("cfg"),
        meta => meta.path().is_ident("test"),
    })
}

fn has_let(expr: &Expr) -> bool {
    match expr {
        Expr::Let(_) => true,
        Expr::Binary(binary) if matches!(binary.op, BinOp::And(_)) => has_let(&binary.left) || has_let(&binary.right),
        _ => false,
    }
}

impl Finder<'_> {
    /// Returns the source text of a range on a single line, truncated to 90 characters.
    fn text(&self, range: &Range<usize>) -> String {
        let text = self.source[range.clone()]
            .split_whitespace()
            .collect::<Vec<_>>()
            .join(" ");
        if text.chars().count() <= 90 {
            return text;
        }
        text.chars().take(89).chain(['…']).collect()
    }

    fn mutant(&mut self, at: usize, kind: Kind, change: String) -> u32 {
        let id = self.next;
        self.next += 1;
        let function = format!("{}{}", self.owner, self.function);
        let times = self.names.entry(format!("{function}: {change}")).or_default();
        *times += 1;
        let change = if *times == 1 {
            change
        } else {
            format!("{change} ({times})")
        };
        self.mutants.push(Mutant {
            id,
            file: self.file.to_owned(),
            line: self.source[..at].matches('\n').count() + 1,
            function,
            kind,
            change,
        });
        id
    }

    fn site(&mut self, range: Range<usize>, parts: Vec<Part>) {
        self.sites.push(Site { range, parts });
    }

    /// Adds a mutant that negates a condition, by rewriting it to `condition != on(id)`.
    fn negation(&mut self, condition: Range<usize>, change: String) {
        let id = self.mutant(condition.start, Kind::Negation, change);
        let parts = vec![
            Part::Text("(("),
            Part::Source(condition.clone()),
            Part::Text(")"),
            Part::Mutant(id, format!(" != crate::mutant::on({id})")),
            Part::Text(")"),
        ];
        self.site(condition, parts);
    }

    /// Adds a mutant that removes an operand of `&&` or `||`. An operand that uses the same operator is skipped,
    /// because its own operands are mutated instead.
    fn operand(&mut self, operand: &Expr, and: bool) {
        let same = match operand {
            Expr::Binary(binary) => matches!((&binary.op, and), (BinOp::And(_), true) | (BinOp::Or(_), false)),
            _ => false,
        };
        if same || has_let(operand) {
            return;
        }
        let range = range(operand);
        let id = self.mutant(range.start, Kind::Operand, format!("without {}", self.text(&range)));
        let negation = if and { "" } else { "!" };
        let joined = if and { "||" } else { "&&" };
        let parts = vec![
            Part::Text("("),
            Part::Mutant(id, format!("{negation}crate::mutant::on({id}) {joined} ")),
            Part::Text("("),
            Part::Source(range.clone()),
            Part::Text("))"),
        ];
        self.site(range, parts);
    }

    fn connective(&mut self, whole: Range<usize>, left: &Expr, right: &Expr, and: bool) {
        if !has_let(left) && !has_let(right) {
            let [left, right] = [range(left), range(right)];
            let other = if and { "||" } else { "&&" };
            let change = format!("{} {other} {}", self.text(&left), self.text(&right));
            let id = self.mutant(right.start, Kind::Connective, change);
            let parts = vec![
                Part::Text("(match ("),
                Part::Source(left),
                Part::Text(if and {
                    ") { __left => if __left"
                } else {
                    ") { __left => if (!__left)"
                }),
                Part::Mutant(id, format!(" != crate::mutant::on({id})")),
                Part::Text(" { "),
                Part::Source(right),
                Part::Text(" } else { __left } })"),
            ];
            self.site(whole, parts);
        }
        self.operand(left, and);
        self.operand(right, and);
    }

    /// Adds mutants that replace a binary operator. The generated code evaluates both operands once, then applies the
    /// selected operator.
    fn operator(&mut self, kind: Kind, whole: Range<usize>, [left, right]: [Range<usize>; 2], operators: [&str; 3]) {
        let [before, others @ ..] = operators;
        let by_reference = kind == Kind::Comparison;
        let with = |operator: &str| {
            if by_reference {
                format!("*__left {operator} *__right")
            } else {
                format!("__left {operator} __right")
            }
        };
        let mut parts = vec![
            Part::Text(if by_reference { "(match (&(" } else { "(match ((" }),
            Part::Source(left.clone()),
            Part::Text(if by_reference { "), &(" } else { "), (" }),
            Part::Source(right.clone()),
            Part::Text(")) { (__left, __right) => "),
        ];
        for other in others.into_iter().filter(|other| !other.is_empty()) {
            let change = format!("{} {other} {}", self.text(&left), self.text(&right));
            let id = self.mutant(right.start, kind, change);
            parts.push(Part::Mutant(
                id,
                format!("if crate::mutant::on({id}) {{ {} }} else ", with(other)),
            ));
        }
        parts.push(Part::Text(match (by_reference, before) {
            (_, "<") => "{ *__left < *__right } })",
            (_, "<=") => "{ *__left <= *__right } })",
            (_, ">") => "{ *__left > *__right } })",
            (_, ">=") => "{ *__left >= *__right } })",
            (_, "+") => "{ __left + __right } })",
            (_, "-") => "{ __left - __right } })",
            (_, "*") => "{ __left * __right } })",
            _ => "{ __left / __right } })",
        }));
        self.site(whole, parts);
    }

    /// Adds a mutant that swaps `+=` and `-=`. The left-hand side appears twice in the generated code, so it is not
    /// mutated itself.
    fn assignment(&mut self, whole: Range<usize>, place: &Range<usize>, right: &Expr, [before, other]: [&str; 2]) {
        let [value, place] = [range(right), place.clone()];
        let text = self.source[place.clone()].to_owned();
        let change = format!("{} {other} {}", self.text(&place), self.text(&value));
        let id = self.mutant(value.start, Kind::Arithmetic, change);
        let parts = vec![
            Part::Text("match ("),
            Part::Source(value),
            Part::Text(") { __right => { "),
            Part::Mutant(
                id,
                format!("if crate::mutant::on({id}) {{ {text} {other} __right }} else "),
            ),
            Part::Text("{ "),
            Part::Source(place),
            Part::Text(match before {
                "+=" => " += __right } } }",
                _ => " -= __right } } }",
            }),
        ];
        self.site(whole, parts);
        self.visit_expr(right);
    }

    fn function(&mut self, attributes: &[Attribute], signature: &Signature, block: &Block) {
        if is_excluded(attributes) || signature.constness.is_some() {
            return;
        }
        let outer = std::mem::replace(&mut self.function, signature.ident.to_string());
        self.body(&signature.output, block);
        self.visit_block(block);
        self.function = outer;
    }

    fn body(&mut self, output: &ReturnType, block: &Block) {
        let braces = block.brace_token.span;
        let inside = braces.open().byte_range().end..braces.close().byte_range().start;
        let body_text = self.source[inside.clone()].trim().to_owned();
        let values = values::of(output);
        let values = values
            .into_iter()
            .filter(|value| !body_text.is_empty() && body_text != *value && self.function != "default");
        let mut parts = Vec::new();
        for value in values.collect::<Vec<_>>() {
            let id = self.mutant(inside.start, Kind::Body, format!("returns {value} at once"));
            parts.push(Part::Mutant(
                id,
                format!(" if crate::mutant::on({id}) {{ return {value}; }}"),
            ));
        }
        if !parts.is_empty() {
            self.site(inside.start..inside.start, parts);
        }
    }
}

/// Returns whether removing this statement is a meaningful mutation.
fn is_worth_removing(expr: &Expr) -> bool {
    match expr {
        Expr::Try(inner) => is_worth_removing(&inner.expr),
        Expr::MethodCall(call) => !PERFORMANCE_ONLY.iter().any(|name| call.method == name),
        Expr::Call(_) | Expr::Assign(_) => true,
        Expr::Binary(binary) => is_assignment(&binary.op),
        _ => false,
    }
}

fn is_assignment(operator: &BinOp) -> bool {
    use BinOp::*;
    matches!(
        operator,
        AddAssign(_)
            | SubAssign(_)
            | MulAssign(_)
            | DivAssign(_)
            | RemAssign(_)
            | BitXorAssign(_)
            | BitAndAssign(_)
            | BitOrAssign(_)
            | ShlAssign(_)
            | ShrAssign(_)
    )
}

/// Returns a compound assignment operator and its inverse.
fn compound(operator: &BinOp) -> Option<[&'static str; 2]> {
    match operator {
        BinOp::AddAssign(_) => Some(["+=", "-="]),
        BinOp::SubAssign(_) => Some(["-=", "+="]),
        _ => None,
    }
}

impl<'ast> Visit<'ast> for Finder<'_> {
    // Constant expressions cannot check at run time which mutant is active.
    fn visit_item_const(&mut self, _: &'ast syn::ItemConst) {}
    fn visit_item_static(&mut self, _: &'ast syn::ItemStatic) {}
    fn visit_item_enum(&mut self, _: &'ast syn::ItemEnum) {}
    fn visit_impl_item_const(&mut self, _: &'ast syn::ImplItemConst) {}
    fn visit_type(&mut self, _: &'ast syn::Type) {}
    fn visit_generic_argument(&mut self, _: &'ast syn::GenericArgument) {}
    fn visit_pat(&mut self, _: &'ast syn::Pat) {}
    fn visit_expr_repeat(&mut self, repeat: &'ast syn::ExprRepeat) {
        self.visit_expr(&repeat.expr);
    }

    fn visit_item_mod(&mut self, module: &'ast syn::ItemMod) {
        if !is_excluded(&module.attrs) {
            visit::visit_item_mod(self, module);
        }
    }

    fn visit_item_impl(&mut self, block: &'ast syn::ItemImpl) {
        let name = |path: &syn::Path| path.segments.last().map(|last| last.ident.to_string());
        let of_trait = block.trait_.as_ref().and_then(|(path, _)| name(path));
        if is_excluded(&block.attrs) || of_trait.is_some_and(|name| FORMATTING_TRAITS.contains(&name.as_str())) {
            return;
        }
        if let syn::Type::Path(path) = &*block.self_ty {
            self.owner = name(&path.path).map_or_else(String::new, |name| format!("{name}::"));
        }
        visit::visit_item_impl(self, block);
        self.owner.clear();
    }

    fn visit_item_fn(&mut self, function: &'ast syn::ItemFn) {
        self.function(&function.attrs, &function.sig, &function.block);
    }

    fn visit_impl_item_fn(&mut self, function: &'ast syn::ImplItemFn) {
        self.function(&function.attrs, &function.sig, &function.block);
    }

    fn visit_trait_item_fn(&mut self, function: &'ast syn::TraitItemFn) {
        if let Some(block) = &function.default {
            self.function(&function.attrs, &function.sig, block);
        }
    }

    fn visit_local(&mut self, local: &'ast syn::Local) {
        if !is_excluded(&local.attrs) {
            visit::visit_local(self, local);
        }
    }

    fn visit_stmt(&mut self, statement: &'ast Stmt) {
        if let Stmt::Expr(expr, Some(end)) = statement
            && is_worth_removing(expr)
        {
            let whole = range(expr).start..range(end).end;
            let change = format!("without {}", self.text(&whole));
            let id = self.mutant(whole.start, Kind::Statement, change);
            let parts = vec![
                Part::Mutant(id, format!("if !crate::mutant::on({id}) ")),
                Part::Text("{ "),
                Part::Source(whole.clone()),
                Part::Text(" }"),
            ];
            self.site(whole, parts);
        }
        visit::visit_stmt(self, statement);
    }

    fn visit_expr_if(&mut self, branch: &'ast syn::ExprIf) {
        // Conditions with an operator are skipped, because the operator has its own mutants.
        if !matches!(
            without_parentheses(&branch.cond),
            Expr::Binary(_) | Expr::Unary(_) | Expr::Let(_) | Expr::Lit(_)
        ) {
            let condition = range(&*branch.cond);
            self.negation(condition.clone(), format!("if !({})", self.text(&condition)));
        }
        self.visit_expr(&branch.cond);
        self.visit_block(&branch.then_branch);
        if let Some((_, otherwise)) = &branch.else_branch {
            self.visit_expr(otherwise);
        }
    }

    fn visit_arm(&mut self, arm: &'ast syn::Arm) {
        if let syn::Pat::Guard(syn::PatGuard { guard, .. }) = &arm.pat
            && !has_let(guard)
        {
            let whole = range(&**guard);
            let text = self.text(&whole);
            let always = self.mutant(whole.start, Kind::Guard, format!("guard always, not {text}"));
            let never = self.mutant(whole.start, Kind::Guard, format!("guard never, not {text}"));
            let parts = vec![
                Part::Text("("),
                Part::Mutant(always, format!("crate::mutant::on({always}) || ")),
                Part::Mutant(never, format!("!crate::mutant::on({never}) && ")),
                Part::Text("("),
                Part::Source(whole.clone()),
                Part::Text("))"),
            ];
            self.site(whole, parts);
        }
        visit::visit_arm(self, arm);
    }

    fn visit_expr_unary(&mut self, unary: &'ast syn::ExprUnary) {
        if matches!(unary.op, UnOp::Not(_)) {
            let change = self.text(&range(&*unary.expr));
            self.negation(range(unary), format!("{change} without its !"));
        }
        visit::visit_expr_unary(self, unary);
    }

    fn visit_expr_binary(&mut self, binary: &'ast syn::ExprBinary) {
        let whole = range(binary);
        let sides = [range(&*binary.left), range(&*binary.right)];
        let [left, right] = [self.text(&sides[0]), self.text(&sides[1])];
        match &binary.op {
            BinOp::And(_) => self.connective(whole, &binary.left, &binary.right, true),
            BinOp::Or(_) => self.connective(whole, &binary.left, &binary.right, false),
            BinOp::Eq(_) => self.negation(whole, format!("{left} != {right}")),
            BinOp::Ne(_) => self.negation(whole, format!("{left} == {right}")),
            BinOp::Lt(_) => self.operator(Kind::Comparison, whole, sides, ["<", "<=", ">="]),
            BinOp::Le(_) => self.operator(Kind::Comparison, whole, sides, ["<=", "<", ">"]),
            BinOp::Gt(_) => self.operator(Kind::Comparison, whole, sides, [">", ">=", "<="]),
            BinOp::Ge(_) => self.operator(Kind::Comparison, whole, sides, [">=", ">", "<"]),
            BinOp::Add(_) => self.operator(Kind::Arithmetic, whole, sides, ["+", "-", ""]),
            BinOp::Sub(_) => self.operator(Kind::Arithmetic, whole, sides, ["-", "+", ""]),
            BinOp::Mul(_) => self.operator(Kind::Arithmetic, whole, sides, ["*", "/", ""]),
            BinOp::Div(_) => self.operator(Kind::Arithmetic, whole, sides, ["/", "*", ""]),
            operator => {
                if let Some(operators) = compound(operator) {
                    return self.assignment(whole, &sides[0], &binary.right, operators);
                }
            }
        }
        visit::visit_expr_binary(self, binary);
    }

    fn visit_expr_method_call(&mut self, call: &'ast syn::ExprMethodCall) {
        if PERFORMANCE_ONLY.iter().any(|name| call.method == name) {
            self.visit_expr(&call.receiver);
        } else {
            visit::visit_expr_method_call(self, call);
        }
    }

    fn visit_expr_call(&mut self, call: &'ast syn::ExprCall) {
        let speed_only = match &*call.func {
            Expr::Path(path) => path
                .path
                .segments
                .last()
                .is_some_and(|last| PERFORMANCE_ONLY.iter().any(|name| last.ident == name)),
            _ => false,
        };
        if !speed_only {
            visit::visit_expr_call(self, call);
        }
    }
}
