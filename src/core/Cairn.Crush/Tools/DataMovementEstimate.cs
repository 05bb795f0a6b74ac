namespace Cairn.Crush.Tools;

/// <summary>How much data would move if one map (with its override weights) were replaced by another.</summary>
/// <param name="Inputs">The number of PGs compared.</param>
/// <param name="Replicas">The number of positions filled before the change.</param>
/// <param name="Moved">The number of replicas that move to a device that did not hold the PG before.</param>
/// <param name="PositionsChanged">The number of positions whose device changed.</param>
/// <param name="InputsTouched">The number of PGs in which at least one position changed.</param>
/// <param name="Ideal">The share of all weight that shifted between devices. No algorithm can move less.</param>
public sealed record DataMovementEstimate(
    long Inputs,
    long Replicas,
    long Moved,
    long PositionsChanged,
    long InputsTouched,
    double Ideal
)
{
    public double MovedShare => Replicas == 0 ? 0 : (double)Moved / Replicas;

    public double PositionsChangedShare => Replicas == 0 ? 0 : (double)PositionsChanged / Replicas;

    public double InputsTouchedShare => Inputs == 0 ? 0 : (double)InputsTouched / Inputs;

    /// <param name="before">The current map.</param>
    /// <param name="beforeWeights">The current 16.16 override weights, by device.</param>
    /// <param name="after">The proposed map.</param>
    /// <param name="afterWeights">The proposed 16.16 override weights, by device.</param>
    /// <param name="rule">The rule's id in both maps.</param>
    /// <param name="numRep">The number of replicas or shards.</param>
    /// <param name="inputs">The CRUSH inputs of the PGs.</param>
    public static DataMovementEstimate Compare(
        CrushMap before,
        ReadOnlySpan<uint> beforeWeights,
        CrushMap after,
        ReadOnlySpan<uint> afterWeights,
        int rule,
        int numRep,
        ReadOnlySpan<uint> inputs
    )
    {
        var old = new int[inputs.Length * numRep];
        var now = new int[inputs.Length * numRep];
        var counts = new int[inputs.Length];
        before.Mapper.MapMany(rule, inputs, numRep, old, counts, beforeWeights, chooseArgs: 0);
        after.Mapper.MapMany(rule, inputs, numRep, now, counts, afterWeights, chooseArgs: 0);
        long replicas = 0;
        long moved = 0;
        long changed = 0;
        long touched = 0;
        for (int i = 0; i < inputs.Length; i++)
        {
            ReadOnlySpan<int> was = old.AsSpan(i * numRep, numRep);
            ReadOnlySpan<int> becomes = now.AsSpan(i * numRep, numRep);
            long changedBefore = changed;
            for (int position = 0; position < numRep; position++)
            {
                replicas += was[position] == CrushMap.NoItem ? 0 : 1;
                moved += becomes[position] != CrushMap.NoItem && !was.Contains(becomes[position]) ? 1 : 0;
                changed += was[position] != becomes[position] ? 1 : 0;
            }

            touched += changed > changedBefore ? 1 : 0;
        }

        return new DataMovementEstimate(
            inputs.Length,
            replicas,
            moved,
            changed,
            touched,
            ComputeMinimumMovedFraction(before, beforeWeights, after, afterWeights)
        );
    }

    // Half the sum of the changes in each device's share of the total weight.
    private static double ComputeMinimumMovedFraction(
        CrushMap before,
        ReadOnlySpan<uint> beforeWeights,
        CrushMap after,
        ReadOnlySpan<uint> afterWeights
    )
    {
        Dictionary<int, double> old = ComputeWeightFractions(before, beforeWeights);
        Dictionary<int, double> now = ComputeWeightFractions(after, afterWeights);
        double sum = 0;
        foreach (int device in old.Keys.Union(now.Keys).Order())
        {
            sum += Math.Abs(old.GetValueOrDefault(device) - now.GetValueOrDefault(device));
        }

        return sum / 2;
    }

    private static Dictionary<int, double> ComputeWeightFractions(CrushMap map, ReadOnlySpan<uint> weights)
    {
        var shares = new Dictionary<int, double>();
        double total = 0;
        foreach (CrushBucket bucket in map.Tree.RegularBuckets)
        {
            foreach (CrushItem item in bucket.Items)
            {
                if (item.Id >= 0 && item.Id < weights.Length)
                {
                    double weight = item.Weight * (Math.Min(weights[item.Id], 0x10000u) / 65536.0);
                    shares[item.Id] = shares.GetValueOrDefault(item.Id) + weight;
                    total += weight;
                }
            }
        }

        return total == 0 ? [] : shares.ToDictionary(s => s.Key, s => s.Value / total);
    }
}
