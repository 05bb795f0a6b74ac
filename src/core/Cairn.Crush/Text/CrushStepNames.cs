namespace Cairn.Crush.Text;

/// <summary>The names of the steps that change a setting while a rule runs.</summary>
internal static class CrushStepNames
{
    private static readonly (string Name, CrushOp Op)[] SetSteps =
    [
        ("set_choose_tries", CrushOp.SetChooseTries),
        ("set_choose_local_tries", CrushOp.SetChooseLocalTries),
        ("set_choose_local_fallback_tries", CrushOp.SetChooseLocalFallbackTries),
        ("set_chooseleaf_tries", CrushOp.SetChooseLeafTries),
        ("set_chooseleaf_vary_r", CrushOp.SetChooseLeafVaryR),
        ("set_chooseleaf_stable", CrushOp.SetChooseLeafStable),
    ];

    public static string SetStepNames => string.Join(", ", SetSteps.Select(s => s.Name));

    public static CrushOp? FindSetStep(string name)
    {
        foreach ((string setName, CrushOp op) in SetSteps)
        {
            if (setName == name)
            {
                return op;
            }
        }

        return null;
    }

    public static string GetName(CrushOp op) => SetSteps.First(s => s.Op == op).Name;
}
