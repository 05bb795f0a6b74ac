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

    /// <summary>Maps the same PGs with both maps, and counts the differences.</summary>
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
        int[] oldResults = MapAll(before, beforeWeights, rule, numRep, inputs);
        int[] newResults = MapAll(after, afterWeights, rule, numRep, inputs);

        long replicas = 0;
        long moved = 0;
        long positionsChanged = 0;
        long inputsTouched = 0;
        for (int i = 0; i < inputs.Length; i++)
        {
            ReadOnlySpan<int> oldDevices = oldResults.AsSpan(i * numRep, numRep);
            ReadOnlySpan<int> newDevices = newResults.AsSpan(i * numRep, numRep);

            int holes = oldDevices.Count(CrushMap.NoItem);
            replicas += numRep - holes;
            moved += CountMovedReplicas(oldDevices, newDevices);

            int changed = CountChangedPositions(oldDevices, newDevices);
            positionsChanged += changed;
            if (changed > 0)
            {
                inputsTouched++;
            }
        }

        double minimumMovedFraction = ComputeMinimumMovedFraction(before, beforeWeights, after, afterWeights);
        return new DataMovementEstimate(
            inputs.Length,
            replicas,
            moved,
            positionsChanged,
            inputsTouched,
            minimumMovedFraction
        );
    }

    /// <summary>Returns <paramref name="numRep"/> positions for each input. An unfilled position is a hole.</summary>
    private static int[] MapAll(
        CrushMap map,
        ReadOnlySpan<uint> reweights,
        int rule,
        int numRep,
        ReadOnlySpan<uint> inputs
    )
    {
        var results = new int[inputs.Length * numRep];
        var counts = new int[inputs.Length];
        map.Mapper.MapMany(rule, inputs, numRep, results, counts, reweights, chooseArgs: 0);
        return results;
    }

    private static int CountMovedReplicas(ReadOnlySpan<int> oldDevices, ReadOnlySpan<int> newDevices)
    {
        int moved = 0;
        foreach (int device in newDevices)
        {
            if (device != CrushMap.NoItem && !oldDevices.Contains(device))
            {
                moved++;
            }
        }

        return moved;
    }

    private static int CountChangedPositions(ReadOnlySpan<int> oldDevices, ReadOnlySpan<int> newDevices)
    {
        int changed = 0;
        for (int position = 0; position < oldDevices.Length; position++)
        {
            if (oldDevices[position] != newDevices[position])
            {
                changed++;
            }
        }

        return changed;
    }

    /// <summary>Returns half the sum of the changes in each device's share of the total weight.</summary>
    private static double ComputeMinimumMovedFraction(
        CrushMap before,
        ReadOnlySpan<uint> beforeWeights,
        CrushMap after,
        ReadOnlySpan<uint> afterWeights
    )
    {
        Dictionary<int, double> oldShares = ComputeWeightFractions(before, beforeWeights);
        Dictionary<int, double> newShares = ComputeWeightFractions(after, afterWeights);

        double sum = 0;
        foreach (int device in oldShares.Keys.Union(newShares.Keys).Order())
        {
            sum += Math.Abs(oldShares.GetValueOrDefault(device) - newShares.GetValueOrDefault(device));
        }

        return sum / 2;
    }

    /// <summary>Returns each device's share of the total weight, after its override weight is applied.</summary>
    private static Dictionary<int, double> ComputeWeightFractions(CrushMap map, ReadOnlySpan<uint> reweights)
    {
        var weights = new Dictionary<int, double>();
        double total = 0;
        foreach (CrushBucket bucket in map.Tree.RegularBuckets)
        {
            foreach (CrushItem item in bucket.Items)
            {
                // A device without an override weight is out, so it has no share.
                bool isBucket = item.Id < 0;
                if (isBucket || item.Id >= reweights.Length)
                {
                    continue;
                }

                // An override weight is a fixed-point factor of at most 1.0.
                uint reweight = Math.Min(reweights[item.Id], CrushWeight.One);
                double weight = item.Weight * (reweight / (double)CrushWeight.One);
                weights[item.Id] = weights.GetValueOrDefault(item.Id) + weight;
                total += weight;
            }
        }

        if (total == 0)
        {
            return [];
        }

        return weights.ToDictionary(entry => entry.Key, entry => entry.Value / total);
    }
}
