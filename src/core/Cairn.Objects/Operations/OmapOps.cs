using Cairn.Maps.Auth;

namespace Cairn.Objects.Operations;

public sealed record OmapSetOp(IReadOnlyList<KeyValuePair<string, ReadOnlyMemory<byte>>> Values) : ObjectOp
{
    /// <summary>The maximum size that a full cluster accepts in a step whose purpose is to free space.</summary>
    private const int MaxReclaimBytes = 4096;

    /// <summary>Whether the step helps to free space, by recording what is to be removed next.</summary>
    public bool IsForReclaim { get; init; }

    public override string Kind => "omap-set";

    public override StepTraits Traits =>
        IsForReclaim && GetKeyAndValueSize() <= MaxReclaimBytes
            ? StepTraits.Writes | StepTraits.EnablesReclaim
            : StepTraits.Writes;

    public override long PayloadBytes => Values.Sum(static v => (long)v.Value.Length);

    public override IReadOnlyList<string> OmapKeys => [.. Values.Select(static v => v.Key)];

    private long GetKeyAndValueSize() => PayloadBytes + Values.Sum(static v => (long)v.Key.Length);
}

public sealed record OmapRemoveKeysOp(IReadOnlyList<string> Keys) : ObjectOp
{
    public override string Kind => "omap-remove-keys";

    public override StepTraits Traits => StepTraits.Writes | StepTraits.EnablesReclaim;

    public override IReadOnlyList<string> OmapKeys => Keys;
}

public sealed record OmapClearOp : ObjectOp
{
    public override string Kind => "omap-clear";

    public override StepTraits Traits => StepTraits.Writes | StepTraits.EnablesReclaim;
}

public sealed record OmapGetKeysOp(IReadOnlyList<string> Keys) : ObjectOp
{
    public override string Kind => "omap-get-keys";

    public override StepTraits Traits => StepTraits.ReturnsResult;

    public override long ReplyBytes => ReplySizeEstimator.OmapEntries;

    public override IReadOnlyList<string> OmapKeys => Keys;
}

/// <summary>Removes the keys in a range. Fails if it has more than one operation can remove.</summary>
/// <param name="To">The first key after the range, or null if it has no end.</param>
public sealed record OmapRemoveRangeOp(string From, string? To) : ObjectOp
{
    public override string Kind => "omap-remove-range";

    public override StepTraits Traits => StepTraits.Writes | StepTraits.EnablesReclaim;

    public override IReadOnlyList<string> OmapKeys => To is null ? [From] : [From, To];
}

/// <summary>Adds to a signed 64-bit little-endian value, and returns the sum. A missing key counts as 0.</summary>
public sealed record OmapAddOp(string Key, long Delta) : ObjectOp
{
    public override string Kind => "omap-add";

    public override StepTraits Traits => StepTraits.Writes | StepTraits.ReturnsResult;

    public override Access RequiredAccess => Access.Read | Access.Write;

    public override IReadOnlyList<string> OmapKeys => [Key];
}

/// <summary>
/// Returns up to <paramref name="Max"/> omap entries in <see cref="Utf8Order"/>, starting after the key
/// <paramref name="After"/>, or from the first key if it is null.
/// </summary>
public sealed record OmapGetRangeOp(string? After, int Max) : ObjectOp
{
    public string Prefix { get; init; } = "";

    /// <summary>Whether to list in descending order.</summary>
    public bool IsReverse { get; init; }

    /// <summary>Whether to return empty values.</summary>
    public bool KeysOnly { get; init; }

    public override string Kind => "omap-get-range";

    public override StepTraits Traits => StepTraits.ReturnsResult;

    public override long ReplyBytes => ReplySizeEstimator.OmapEntries;

    /// <summary>The cursor and the prefix, each only if it is set.</summary>
    public override IReadOnlyList<string> OmapKeys
    {
        get
        {
            string? prefix = Prefix.Length > 0 ? Prefix : null;
            string?[] keys = [After, prefix];
            return [.. keys.OfType<string>()];
        }
    }

    public override string? ValidationError =>
        Max > 0 ? null : $"the maximum number of entries must be positive, not {Max}";
}

public sealed record OmapCompareOp(string Key, Comparison Comparison, ReadOnlyMemory<byte> Value) : ObjectOp
{
    public override string Kind => "omap-compare";

    public override StepTraits Traits => StepTraits.None;

    public override long PayloadBytes => Value.Length;

    public override IReadOnlyList<string> OmapKeys => [Key];

    public override string? ValidationError => Comparison.Validate();
}
