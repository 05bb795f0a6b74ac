namespace Cairn.Crush.Text;

/// <summary>Accesses tunables by the names that the text format and <c>crushtool --set-*</c> use.</summary>
public static class CrushTunableNames
{
    /// <summary>Lists the tunables with their values, in the order of the text format.</summary>
    public static IEnumerable<(string Name, int Value)> List(CrushTunables tunables) =>
        [
            ("choose_local_tries", tunables.ChooseLocalTries),
            ("choose_local_fallback_tries", tunables.ChooseLocalFallbackTries),
            ("choose_total_tries", tunables.ChooseTotalTries),
            ("chooseleaf_descend_once", tunables.ChooseLeafDescendOnce),
            ("chooseleaf_vary_r", tunables.ChooseLeafVaryR),
            ("chooseleaf_stable", tunables.ChooseLeafStable),
            ("straw_calc_version", tunables.StrawCalcVersion),
            ("allowed_bucket_algs", tunables.AllowedBucketAlgorithms),
        ];

    /// <summary>Returns the tunables with one value replaced, or null if the name is unknown.</summary>
    public static CrushTunables? WithValue(CrushTunables tunables, string name, int value) =>
        name switch
        {
            "choose_local_tries" => tunables with { ChooseLocalTries = value },
            "choose_local_fallback_tries" => tunables with { ChooseLocalFallbackTries = value },
            "choose_total_tries" => tunables with { ChooseTotalTries = value },
            "chooseleaf_descend_once" => tunables with { ChooseLeafDescendOnce = value },
            "chooseleaf_vary_r" => tunables with { ChooseLeafVaryR = value },
            "chooseleaf_stable" => tunables with { ChooseLeafStable = value },
            "straw_calc_version" => tunables with { StrawCalcVersion = value },
            "allowed_bucket_algs" => tunables with { AllowedBucketAlgorithms = value },
            _ => null,
        };
}
