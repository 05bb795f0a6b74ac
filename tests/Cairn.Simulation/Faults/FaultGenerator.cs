using Cairn.Simulation.Randomness;

namespace Cairn.Simulation.Faults;

/// <summary>
/// Draws the faults of a scenario, and how often and for how long each of them strikes. The order of the draws is part
/// of what a seed means, so reordering them changes every run.
/// </summary>
internal sealed class FaultGenerator
{
    private const long UsPerSecond = 1_000_000;

    private readonly SeededRandom _random;

    /// <summary>The type names of the only faults to inject. If it is empty, the faults are chosen at random.</summary>
    private readonly IReadOnlyList<string> _requested;

    private readonly List<IFault> _faults = [];

    private FaultGenerator(SeededRandom random, IReadOnlyList<string> requested)
    {
        _random = random;
        _requested = requested;
    }

    private bool IsRandomMix => _requested.Count == 0;

    /// <summary>Draws a mix of faults that must not lose any acknowledged write.</summary>
    public static IReadOnlyList<IFault> CreateFaults(
        SeededRandom random,
        IReadOnlyList<string> requested,
        uint pgNumMax,
        bool mayLoseDisks
    )
    {
        var generator = new FaultGenerator(random, requested);

        // If OSDs fail, a corrupt replica may be the last one, and then there are no guarantees. Bit rot therefore
        // occurs only in quiet scenarios, in which the faults that make OSDs fail have a probability of 0.
        bool isQuiet = generator.IsRandomMix ? random.NextBool(0.08) : requested.Contains(nameof(BitRotFault));
        double outageWeight = isQuiet ? 0 : 1;
        double bitRotShare = isQuiet ? 0.8 : 0;

        generator.AddOsdAndNetworkFaults(outageWeight);
        generator.AddQuorumLossAndSplits(pgNumMax);
        generator.AddDiskFaults(bitRotShare, mayLoseDisks);
        generator.AddHostFaults(outageWeight);
        generator.AddMapFaults();
        return generator._faults;
    }

    /// <summary>
    /// Draws the faults of a disaster, in which disks fail while they hold the only copy of some data.
    /// </summary>
    public static IReadOnlyList<IFault> CreateDisasterFaults(SeededRandom random)
    {
        var generator = new FaultGenerator(random, requested: []);
        generator.AddDisasterFaults();
        return generator._faults;
    }

    /// <summary>Draws the faults that revoke keys and capabilities.</summary>
    public static IReadOnlyList<IFault> CreateAuthFaults(SeededRandom random, IReadOnlyList<string> requested)
    {
        var generator = new FaultGenerator(random, requested);
        generator.AddAuthFaults();
        return generator._faults;
    }

    private void AddOsdAndNetworkFaults(double outageWeight)
    {
        if (Draw(0.7 * outageWeight))
        {
            long meanGapUs = Seconds(2, 15);
            long downtimeMaxUs = Seconds(3, 25);
            double allShare = _random.NextBool(0.3) ? 0.2 : 0;
            Add(new OsdKillFault(meanGapUs, downtimeMaxUs, allShare));
        }

        if (Draw(0.4 * outageWeight))
        {
            Add(new OsdPauseFault(meanGapUs: Seconds(3, 15), lengthMaxUs: Seconds(1, 10)));
        }

        if (Draw(0.5 * outageWeight))
        {
            Add(new PartitionFault(meanGapUs: Seconds(3, 15), lengthMaxUs: Seconds(1, 12)));
        }

        if (Draw(0.4))
        {
            Add(new ConnectionResetFault(meanGapUs: _random.NextInRange(100_000, 3_000_000)));
        }

        if (Draw(0.3))
        {
            Add(new SlowDiskFault(meanGapUs: Seconds(3, 15), lengthMaxUs: Seconds(1, 10)));
        }

        if (Draw(0.5 * outageWeight))
        {
            Add(new OsdAdminFault(meanGapUs: Seconds(2, 10)));
        }

        if (Draw(0.25 * outageWeight))
        {
            Add(new StalePrimaryFault(meanGapUs: Seconds(3, 12), lengthMaxUs: Seconds(2, 10)));
        }

        if (Draw(0.25 * outageWeight))
        {
            Add(new InterruptedRecoveryFault(meanGapUs: Seconds(2, 10), pauseMaxUs: Seconds(1, 5)));
        }
    }

    private void AddQuorumLossAndSplits(uint pgNumMax)
    {
        if (Draw(0.2))
        {
            Add(new QuorumLossFault(meanGapUs: Seconds(8, 20), lengthMaxUs: Seconds(1, 8)));
        }

        if (Draw(0.3))
        {
            Add(new PgSplitFault(meanGapUs: Seconds(8, 20), pgNumMax));
        }
    }

    private void AddDiskFaults(double bitRotShare, bool mayLoseDisks)
    {
        if (Draw(bitRotShare))
        {
            Add(new BitRotFault(meanGapUs: Seconds(1, 6)));
        }

        // A disk is lost only when all other replicas have its data, but they may be down while it is backfilled.
        bool hasBitRot = _faults.Any(static fault => fault is BitRotFault);
        double diskLossShare = mayLoseDisks && !hasBitRot ? 0.3 : 0;
        if (Draw(diskLossShare))
        {
            Add(new DiskLossFault(meanGapUs: Seconds(5, 15), isDisaster: false));
        }

        if (Draw(0.2))
        {
            Add(new FullDiskFault(meanGapUs: Seconds(4, 15), lengthMaxUs: Seconds(1, 10)));
        }
    }

    private void AddHostFaults(double outageWeight)
    {
        if (Draw(0.15 * outageWeight))
        {
            Add(new HostOutageFault(meanGapUs: Seconds(8, 20), lengthMaxUs: Seconds(5, 25)));
        }

        if (Draw(0.3))
        {
            Add(new ClockSkewFault(meanGapUs: Seconds(2, 15)));
        }
    }

    private void AddMapFaults()
    {
        if (Draw(0.2))
        {
            Add(new BlocklistFault(meanGapUs: Seconds(10, 40)));
        }

        if (Draw(0.1))
        {
            Add(new PoolRemovalFault(meanGapUs: Seconds(5, 20), lifeMaxUs: Seconds(3, 12)));
        }

        if (Draw(0.1))
        {
            Add(new MissingPoolFault(meanGapUs: Seconds(5, 20), lengthMaxUs: _random.NextInRange(100_000, 5_000_000)));
        }

        if (Draw(0.2))
        {
            Add(new MonitorRollbackFault(meanGapUs: Seconds(5, 20), lengthMaxUs: Seconds(1, 8)));
        }
    }

    private void AddDisasterFaults()
    {
        Add(new DiskLossFault(meanGapUs: Seconds(3, 12), isDisaster: true));
        Add(new OsdKillFault(meanGapUs: Seconds(2, 10), downtimeMaxUs: Seconds(2, 8), allShare: 0));
        Add(new OsdAdminFault(meanGapUs: Seconds(2, 10)));
        Add(new SlowDiskFault(meanGapUs: Seconds(2, 8), lengthMaxUs: Seconds(1, 10)));
        Add(new MarkUnfoundLostFault());
    }

    private void AddAuthFaults()
    {
        var keyRevocation = new KeyRevocationFault(meanGapUs: Seconds(2, 5));
        var capabilityRemoval = new CapabilityRemovalFault(meanGapUs: Seconds(2, 5));
        if (Draw(0.08))
        {
            Add(keyRevocation);
        }

        if (Draw(0.08))
        {
            Add(capabilityRemoval);
        }
    }

    /// <summary>
    /// Decides whether to create a fault that occurs in the given share of scenarios. If specific faults were
    /// requested, every fault that is possible is created, and <see cref="Add"/> keeps the requested ones.
    /// </summary>
    private bool Draw(double share) => IsRandomMix ? _random.NextBool(share) : share > 0;

    private void Add(IFault fault)
    {
        if (IsRandomMix || _requested.Contains(fault.GetType().Name))
        {
            _faults.Add(fault);
        }
    }

    /// <summary>Draws a time between two bounds in seconds, and returns it in microseconds.</summary>
    private long Seconds(int min, int max) => _random.NextInRange(min * UsPerSecond, max * UsPerSecond);
}
