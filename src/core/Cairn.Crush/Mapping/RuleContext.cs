namespace Cairn.Crush.Mapping;

/// <summary>Holds the settings while one input is mapped. The rule's steps may change some of them.</summary>
internal ref struct RuleContext
{
    public uint X;
    public ReadOnlySpan<uint> Reweights;
    public ChooseArgsTable? Args;
    public int Tries;
    public int LeafTries;
    public int LocalTries;
    public int FallbackTries;
    public int VaryR;
    public bool Stable;
    public Span<long> TriesCounts;
    public int RemainingWork;

    /// <summary>Charges for examining a bucket's items, and returns false when the work limit is exhausted.</summary>
    public bool TryConsumeWorkBudget(int items) => (RemainingWork -= items + 1) >= 0;

    public readonly void RecordTries(int failures)
    {
        if ((uint)failures < (uint)TriesCounts.Length)
        {
            TriesCounts[failures]++;
        }
    }

    public readonly bool IsOut(int device)
    {
        if ((uint)device >= (uint)Reweights.Length)
        {
            return true;
        }

        uint weight = Reweights[device];
        return weight < 0x10000 && (weight == 0 || (CrushHash.Hash(X, (uint)device) & 0xffff) >= weight);
    }

    /// <summary>Applies a step that changes a setting. It ignores all other steps.</summary>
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
