namespace Cairn.Crush.Mapping;

/// <summary>Holds the settings while one input is mapped. The rule's steps may change some of them.</summary>
internal ref struct RuleContext
{
    private readonly bool _descendsOnce;

    /// <summary>The input that is being mapped.</summary>
    public uint X;

    /// <summary>The 16.16 override weight of each device.</summary>
    public ReadOnlySpan<uint> Reweights;

    /// <summary>The weight set, or null if the buckets' own weights are used.</summary>
    public ChooseArgsTable? Args;

    /// <summary>The maximum number of descents for one position.</summary>
    public int Tries;

    /// <summary>The maximum number of descents below a chosen bucket, or 0 if the rule has not set it.</summary>
    public int LeafTries;

    /// <inheritdoc cref="CrushTunables.ChooseLocalTries"/>
    public int LocalTries;

    /// <inheritdoc cref="CrushTunables.ChooseLocalFallbackTries"/>
    public int FallbackTries;

    /// <inheritdoc cref="CrushTunables.ChooseLeafVaryR"/>
    public int VaryR;

    /// <summary>Whether <see cref="CrushTunables.ChooseLeafStable"/> is in effect.</summary>
    public bool Stable;

    /// <summary>A histogram of how many tries each choice needed. It is empty unless the caller asked for it.</summary>
    public Span<long> TriesCounts;

    /// <summary>How many more items may be examined. It is negative once the mapper has given up.</summary>
    public int RemainingWork;

    public RuleContext(CrushTunables tunables)
    {
        Tries = tunables.ChooseTotalTries + 1;
        LocalTries = tunables.ChooseLocalTries;
        FallbackTries = tunables.ChooseLocalFallbackTries;
        VaryR = tunables.ChooseLeafVaryR;
        Stable = tunables.ChooseLeafStable != 0;
        _descendsOnce = tunables.ChooseLeafDescendOnce != 0;
    }

    public readonly bool IsOutOfWork => RemainingWork < 0;

    /// <summary>Charges for examining a bucket's items, and returns false when the work limit is exhausted.</summary>
    public bool TryConsumeWorkBudget(int items)
    {
        RemainingWork -= items + 1;
        return !IsOutOfWork;
    }

    public readonly void RecordTries(int failures)
    {
        if ((uint)failures < (uint)TriesCounts.Length)
        {
            TriesCounts[failures]++;
        }
    }

    /// <summary>Returns the maximum number of descents from a bucket that the step has chosen to a device.</summary>
    public readonly int GetLeafTries(CrushStep choose)
    {
        if (LeafTries > 0)
        {
            return LeafTries;
        }

        return choose.IsFirstN && !_descendsOnce ? Tries : 1;
    }

    /// <summary>Whether the device rejects the input that is being mapped.</summary>
    public readonly bool IsOut(int device) => IsOut(device, X, Reweights);

    /// <summary>
    /// Whether the device rejects <paramref name="x"/>, the value that is being mapped to devices. Its entry in
    /// <paramref name="reweights"/> is the share of all values that it accepts. Without an entry, it rejects them all.
    /// </summary>
    public static bool IsOut(int device, uint x, ReadOnlySpan<uint> reweights)
    {
        if ((uint)device >= (uint)reweights.Length)
        {
            return true;
        }

        uint weight = reweights[device];
        if (weight >= CrushWeight.One)
        {
            return false;
        }

        if (weight == 0)
        {
            return true;
        }

        // A hash decides, so the same input always gets the same answer. The draw has 16 bits and One is 0x10000, so
        // the share of draws below the weight is weight / One.
        uint draw = CrushHash.Hash(x, (uint)device) & CrushHash.DrawMask;
        return draw >= weight;
    }

    /// <summary>
    /// Applies a step that changes a setting. It ignores all other steps, and values that are out of range.
    /// </summary>
    public void ApplySetStep(CrushStep step)
    {
        switch (step.Op)
        {
            case CrushOp.SetChooseTries when step.Arg1 > 0:
                Tries = step.Arg1;
                break;
            case CrushOp.SetChooseLeafTries when step.Arg1 > 0:
                LeafTries = step.Arg1;
                break;
            case CrushOp.SetChooseLocalTries when step.Arg1 >= 0:
                LocalTries = step.Arg1;
                break;
            case CrushOp.SetChooseLocalFallbackTries when step.Arg1 >= 0:
                FallbackTries = step.Arg1;
                break;
            case CrushOp.SetChooseLeafVaryR when step.Arg1 >= 0:
                VaryR = step.Arg1;
                break;
            case CrushOp.SetChooseLeafStable when step.Arg1 >= 0:
                Stable = step.Arg1 != 0;
                break;
        }
    }
}
