namespace Cairn.Objects.Operations;

public sealed record OmapSetOp(IReadOnlyList<KeyValuePair<string, ReadOnlyMemory<byte>>> Values) : ObjectOp
{
    /// <summary>A full cluster accepts at most this much in a step that is meant to free space.</summary>
    private const int RoomBytesMax = 4096;

    /// <summary>Whether the step helps to free space, by recording what is to be removed next.</summary>
    public bool IsToMakeRoom { get; init; }

    public override string Kind => "omap-set";

    public override StepTraits Traits => StepTraits.Writes
        | (IsToMakeRoom && PayloadBytes + Values.Sum(static v => (long)v.Key.Length) <= RoomBytesMax ? StepTraits.MakesRoom : 0);

    public override long PayloadBytes => Values.Sum(static v => (long)v.Value.Length);

    public override IReadOnlyList<string> OmapKeys => [.. Values.Select(static v => v.Key)];
}

public sealed record OmapRemoveKeysOp(IReadOnlyList<string> Keys) : ObjectOp
{
    public override string Kind => "omap-remove-keys";

    public override StepTraits Traits => StepTraits.Writes | StepTraits.MakesRoom;

    public override IReadOnlyList<string> OmapKeys => Keys;
}

public sealed record OmapClearOp : ObjectOp
{
    public override string Kind => "omap-clear";

    public override StepTraits Traits => StepTraits.Writes | StepTraits.MakesRoom;
}

public sealed record OmapGetKeysOp(IReadOnlyList<string> Keys) : ObjectOp
{
    public override string Kind => "omap-get-keys";

    public override StepTraits Traits => StepTraits.Returns;

    public override long AnswerBytes => AnswerSize.OmapEntries;

    public override IReadOnlyList<string> OmapKeys => Keys;
}

/// <summary>
/// Omap entries with keys after <paramref name="After"/> (null: from the first), in <see cref="Utf8Order"/>, at most
/// <paramref name="Max"/>.
/// </summary>
public sealed record OmapGetRangeOp(string? After, int Max) : ObjectOp
{
    public override string Kind => "omap-get-range";

    public override StepTraits Traits => StepTraits.Returns;

    public override long AnswerBytes => AnswerSize.OmapEntries;

    public override IReadOnlyList<string> Names => After is { } key ? [key] : [];

    public override string? Fault => Max > 0 ? null : $"the most entries to get must be positive, not {Max}";
}

public sealed record OmapCompareOp(string Key, Comparison Comparison, ReadOnlyMemory<byte> Value) : ObjectOp
{
    public override string Kind => "omap-compare";

    public override StepTraits Traits => StepTraits.None;

    public override long PayloadBytes => Value.Length;

    public override IReadOnlyList<string> OmapKeys => [Key];

    public override string? Fault => Comparison.Fault();
}
