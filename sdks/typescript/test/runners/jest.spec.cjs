require("./cases.cjs")({ test, expect }, require("muster-jobs"), require("muster-jobs/testing"));
