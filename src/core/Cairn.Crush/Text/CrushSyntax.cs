namespace Cairn.Crush.Text;

/// <summary>The syntax tree of a map's text, before names are resolved.</summary>
internal sealed class CrushSyntax
{
    public List<TunableSyntax> Tunables { get; } = [];

    public List<DeviceSyntax> Devices { get; } = [];

    public List<BucketTypeSyntax> Types { get; } = [];

    public List<BucketSyntax> Buckets { get; } = [];

    public List<RuleSyntax> Rules { get; } = [];

    public List<ChooseArgsSyntax> ChooseArgs { get; } = [];
}

internal sealed record BucketSyntax(Token Type, Token Name)
{
    /// <summary>
    /// The bucket's id, or null if the text specifies none. If it specifies several, the last one wins.
    /// </summary>
    public int? Id { get; set; }

    public Token IdToken { get; set; }

    public List<ShadowIdSyntax> ShadowIds { get; } = [];

    public Token Algorithm { get; set; }

    public byte Hash { get; set; }

    public List<ItemSyntax> Items { get; } = [];
}

internal sealed record ItemSyntax(Token Name, Token? Weight, int? Position);

internal sealed record RuleSyntax(Token Name, int Id, Token IdToken, CrushRuleType Type, int MinSize, int MaxSize)
{
    public List<StepSyntax> Steps { get; } = [];
}

/// <param name="Op">The operation.</param>
/// <param name="Number">The count of a choose, or the value of a set.</param>
/// <param name="Name">The item of a take, or the type of a choose.</param>
/// <param name="Class">The class of a take.</param>
internal sealed record StepSyntax(CrushOp Op, int Number = 0, Token Name = default, Token? Class = null);

internal sealed record ChooseArgsSyntax(long Id, Token IdToken)
{
    public List<ChooseArgSyntax> Buckets { get; } = [];
}

internal sealed record ChooseArgSyntax(int Bucket, Token BucketToken)
{
    /// <summary>
    /// The weight set, or null if the text has none. An empty set overrides that of an earlier entry for the bucket.
    /// </summary>
    public List<List<Token>>? WeightSet { get; set; }

    public List<int>? Ids { get; set; }
}
