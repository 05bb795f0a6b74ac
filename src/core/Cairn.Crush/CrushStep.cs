namespace Cairn.Crush;

/// <summary>The operation of a rule step. The values are the same as in Ceph.</summary>
public enum CrushOp
{
    Noop = 0,
    Take = 1,
    ChooseFirstN = 2,
    ChooseIndep = 3,
    Emit = 4,
    ChooseLeafFirstN = 6,
    ChooseLeafIndep = 7,
    SetChooseTries = 8,
    SetChooseLeafTries = 9,
    SetChooseLocalTries = 10,
    SetChooseLocalFallbackTries = 11,
    SetChooseLeafVaryR = 12,
    SetChooseLeafStable = 13,
}

/// <summary>One step of a rule.</summary>
/// <param name="Op">The operation.</param>
/// <param name="Arg1">
/// The item of a take (a shadow bucket if a class was specified), the count of a choose, or the value of a set.
/// </param>
/// <param name="Arg2">The bucket type of a choose.</param>
public readonly record struct CrushStep(CrushOp Op, int Arg1 = 0, int Arg2 = 0)
{
    public bool IsChoose =>
        Op is CrushOp.ChooseFirstN or CrushOp.ChooseIndep or CrushOp.ChooseLeafFirstN or CrushOp.ChooseLeafIndep;

    /// <summary>Whether this is a choose step whose result has no gaps, unlike that of an indep step.</summary>
    internal bool IsFirstN => Op is CrushOp.ChooseFirstN or CrushOp.ChooseLeafFirstN;

    /// <summary>Whether this is a choose step that continues from each chosen bucket down to a device.</summary>
    internal bool IsChooseLeaf => Op is CrushOp.ChooseLeafFirstN or CrushOp.ChooseLeafIndep;
}
