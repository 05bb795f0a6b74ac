namespace Cairn.Crush.Text;

internal sealed partial class CrushParser
{
    private RuleSyntax ParseRule()
    {
        Expect("rule");
        Token name = Next.Text == "{" ? Next with { Text = "" } : ExpectName("a rule name");
        Expect("{");
        if (!TryConsume("id"))
        {
            Expect("ruleset", "id");
        }

        Token idToken = Next;
        int id = ParseNonNegativeInteger("a rule id");
        Expect("type");
        CrushRuleType type =
            TryConsume("replicated") ? CrushRuleType.Replicated
            : TryConsume("erasure") ? CrushRuleType.Erasure
            : throw CreateUnexpectedTokenError("replicated or erasure");
        (int min, int max) = ParseSizes(type);
        var rule = new RuleSyntax(name, id, idToken, type, min, max);
        while (TryConsume("step"))
        {
            rule.Steps.Add(ParseStep());
        }

        if (rule.Steps.Count == 0)
        {
            throw CreateUnexpectedTokenError("step");
        }

        Expect("}", "step or }");
        return rule;
    }

    // Ceph releases after 16 neither write nor require the sizes.
    private (int Min, int Max) ParseSizes(CrushRuleType type)
    {
        if (dialect != CrushTextDialect.Pacific && Next.Text is not ("min_size" or "max_size"))
        {
            return type == CrushRuleType.Replicated ? (1, 10) : (3, 20);
        }

        Expect("min_size");
        int min = ParseNonNegativeInteger("a size");
        Expect("max_size");
        return ((byte)min, (byte)ParseNonNegativeInteger("a size")); // Ceph stores each size in one byte.
    }

    private StepSyntax ParseStep()
    {
        Token token = Consume();
        switch (token.Text)
        {
            case "noop":
                return new StepSyntax(CrushOp.Noop, 0, default, null);
            case "take":
                return new StepSyntax(
                    CrushOp.Take,
                    0,
                    ExpectName("an item"),
                    TryConsume("class") ? ExpectName("a device class") : null
                );
            case "emit":
                return new StepSyntax(CrushOp.Emit, 0, default, null);
            case "choose":
                return ParseChoose(CrushOp.ChooseFirstN, CrushOp.ChooseIndep);
            case "chooseleaf":
                return ParseChoose(CrushOp.ChooseLeafFirstN, CrushOp.ChooseLeafIndep);
            default:
                CrushOp op = CrushStepNames.FindSetStep(token.Text)
                    ?? throw token.CreateError(
                        $"unknown step '{token.Text}': expected take, choose, chooseleaf, emit, noop or one of {CrushStepNames.SetStepNames}"
                    );
                return new StepSyntax(op, ParseNonNegativeInteger("a number"), default, null);
        }
    }

    private StepSyntax ParseChoose(CrushOp firstN, CrushOp indep)
    {
        CrushOp op =
            TryConsume("firstn") ? firstN
            : TryConsume("indep") ? indep
            : throw CreateUnexpectedTokenError("firstn or indep");
        int count = ParseInteger("a count (0 means the pool's size)");
        Expect("type");
        return new StepSyntax(op, count, ExpectName("a type"), null);
    }
}
