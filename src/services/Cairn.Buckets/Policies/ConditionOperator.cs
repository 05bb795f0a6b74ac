namespace Cairn.Buckets.Policies;

/// <summary>How a condition compares a value of the request with one of the policy.</summary>
internal enum Comparison
{
    Equal,
    EqualIgnoringCase,
    Like,
    Arn,
    Number,
    Date,
    Boolean,
    Address,

    /// <summary>Tests only whether the key is absent.</summary>
    Null,
}

/// <summary>A condition operator, without a set operator and without IfExists.</summary>
/// <param name="Signs">For numbers and dates: the signs of the request's value minus the policy's that match.</param>
internal sealed record ConditionOperator(Comparison Comparison, bool IsNegated = false, int[]? Signs = null)
{
    private static readonly Dictionary<string, ConditionOperator> ByName = CreateTable();

    public static ConditionOperator? Find(string name) => ByName.GetValueOrDefault(name);

    /// <param name="order">The result of comparing the request's value to the policy's.</param>
    public bool Accepts(int order) => Signs!.Contains(Math.Sign(order));

    private static Dictionary<string, ConditionOperator> CreateTable()
    {
        Dictionary<string, ConditionOperator> table = new()
        {
            ["StringEquals"] = new(Comparison.Equal),
            ["StringNotEquals"] = new(Comparison.Equal, IsNegated: true),
            ["StringEqualsIgnoreCase"] = new(Comparison.EqualIgnoringCase),
            ["StringNotEqualsIgnoreCase"] = new(Comparison.EqualIgnoringCase, IsNegated: true),
            ["StringLike"] = new(Comparison.Like),
            ["StringNotLike"] = new(Comparison.Like, IsNegated: true),
            ["ArnEquals"] = new(Comparison.Arn),
            ["ArnLike"] = new(Comparison.Arn),
            ["ArnNotEquals"] = new(Comparison.Arn, IsNegated: true),
            ["ArnNotLike"] = new(Comparison.Arn, IsNegated: true),
            ["Bool"] = new(Comparison.Boolean),
            ["IpAddress"] = new(Comparison.Address),
            ["NotIpAddress"] = new(Comparison.Address, IsNegated: true),
            ["Null"] = new(Comparison.Null),
        };
        AddOrdered(table, "Numeric", Comparison.Number);
        AddOrdered(table, "Date", Comparison.Date);
        return table;
    }

    private static void AddOrdered(Dictionary<string, ConditionOperator> table, string prefix, Comparison comparison)
    {
        table[$"{prefix}Equals"] = new(comparison, Signs: [0]);
        table[$"{prefix}NotEquals"] = new(comparison, IsNegated: true, Signs: [0]);
        table[$"{prefix}LessThan"] = new(comparison, Signs: [-1]);
        table[$"{prefix}LessThanEquals"] = new(comparison, Signs: [-1, 0]);
        table[$"{prefix}GreaterThan"] = new(comparison, Signs: [1]);
        table[$"{prefix}GreaterThanEquals"] = new(comparison, Signs: [0, 1]);
    }
}
