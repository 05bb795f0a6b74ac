namespace Cairn.Crush.Text;

internal sealed partial class CrushParser
{
    /// <summary>Parses <c>rule [NAME] { id ID type TYPE [min_size N max_size N] step ... }</c>.</summary>
    private RuleSyntax ParseRule()
    {
        Expect("rule");
        Token name = ParseRuleName();
        Expect("{");

        // The older keyword "ruleset" is accepted in place of "id".
        if (!TryConsume("id"))
        {
            Expect("ruleset", expected: "id");
        }

        Token idToken = Next;
        int id = ParseNonNegativeInteger("a rule id");

        Expect("type");
        CrushRuleType type = ParseRuleType();
        (int minSize, int maxSize) = ParseSizes(type);

        var rule = new RuleSyntax(name, id, idToken, type, minSize, maxSize);
        while (TryConsume("step"))
        {
            rule.Steps.Add(ParseStep());
        }

        if (rule.Steps.Count == 0)
        {
            throw CreateUnexpectedTokenError("step");
        }

        Expect("}", expected: "step or }");
        return rule;
    }

    /// <summary>Parses the name of a rule. For a rule without a name, it returns a token with empty text.</summary>
    private Token ParseRuleName()
    {
        if (Next.Text == "{")
        {
            return Next with { Text = "" };
        }

        return ExpectName("a rule name");
    }

    private CrushRuleType ParseRuleType()
    {
        if (TryConsume("replicated"))
        {
            return CrushRuleType.Replicated;
        }

        if (TryConsume("erasure"))
        {
            return CrushRuleType.Erasure;
        }

        throw CreateUnexpectedTokenError("replicated or erasure");
    }

    private (int Min, int Max) ParseSizes(CrushRuleType type)
    {
        // Ceph releases after 16 neither write nor require the sizes.
        bool hasSizes = Next.Text is "min_size" or "max_size";
        if (!hasSizes && dialect != CrushTextDialect.Pacific)
        {
            return CrushRule.GetDefaultSizes(type);
        }

        Expect("min_size");
        int min = ParseNonNegativeInteger("a size");
        Expect("max_size");
        int max = ParseNonNegativeInteger("a size");

        // Ceph stores each size in one byte.
        return ((byte)min, (byte)max);
    }

    private StepSyntax ParseStep()
    {
        Token keyword = Consume();
        return keyword.Text switch
        {
            "noop" => new StepSyntax(CrushOp.Noop),
            "take" => ParseTake(),
            "emit" => new StepSyntax(CrushOp.Emit),
            "choose" => ParseChoose(CrushOp.ChooseFirstN, CrushOp.ChooseIndep),
            "chooseleaf" => ParseChoose(CrushOp.ChooseLeafFirstN, CrushOp.ChooseLeafIndep),
            _ => ParseSetStep(keyword),
        };
    }

    private StepSyntax ParseTake()
    {
        Token item = ExpectName("an item");
        Token? deviceClass = ParseOptionalClass();
        return new StepSyntax(CrushOp.Take, Name: item, Class: deviceClass);
    }

    /// <summary>
    /// Parses <c>firstn|indep COUNT type TYPE</c>. The parameters are the operations for the two modes.
    /// </summary>
    private StepSyntax ParseChoose(CrushOp firstN, CrushOp indep)
    {
        CrushOp op;
        if (TryConsume("firstn"))
        {
            op = firstN;
        }
        else if (TryConsume("indep"))
        {
            op = indep;
        }
        else
        {
            throw CreateUnexpectedTokenError("firstn or indep");
        }

        int count = ParseInteger("a count (0 means the pool's size)");
        Expect("type");
        Token type = ExpectName("a type");
        return new StepSyntax(op, count, type);
    }

    private StepSyntax ParseSetStep(Token keyword)
    {
        CrushOp? op = CrushStepNames.FindSetStep(keyword.Text);
        if (op is null)
        {
            throw keyword.CreateError(
                $"unknown step '{keyword.Text}': expected take, choose, chooseleaf, emit, noop "
                    + $"or one of {CrushStepNames.SetStepNames}"
            );
        }

        int value = ParseNonNegativeInteger("a number");
        return new StepSyntax(op.Value, value);
    }
}
