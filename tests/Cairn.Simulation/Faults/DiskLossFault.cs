using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Monitor.State.Wire;
using Cairn.Pg;
using Cairn.Pg.Info;
using Cairn.Pg.Peering;
using Cairn.Simulation.Cluster;
using Cairn.Simulation.Randomness;
using LossKind = Cairn.Maps.Wire.LossKind;

namespace Cairn.Simulation.Faults;

/// <summary>
/// Destroys a disk with all its data. The administrator destroys the OSD, which later returns with an empty disk.
/// </summary>
/// <param name="isDisaster">
/// Whether to lose the disk regardless of other failures. Data that only this disk had is then lost, with no
/// guarantees.
/// </param>
public sealed class DiskLossFault(long meanGapUs, bool isDisaster) : RepeatedFault(meanGapUs)
{
    private const long PollIntervalUs = 300_000;
    private const long TargetPollIntervalUs = 5_000;
    private const int TargetPollsMax = 1_000;
    private const long ReplacementDelayMaxUs = 8_000_000;
    private const double PowerFailureShare = 0.4;
    private const long OutageMinUs = 1_000_000;
    private const long OutageMaxUs = 12_000_000;

    private bool _isReplacing;
    private bool _isHealed;

    public override void Heal(SimCluster simCluster) => _isHealed = true;

    protected override void Inject(SimCluster simCluster, SeededRandom random, long untilUs)
    {
        bool isFullyRedundant =
            simCluster.IsClean && simCluster.Network.IsFullyConnected && simCluster.Osds.All(static o => o.IsRunning);
        if (_isReplacing)
        {
            return;
        }

        if (isDisaster)
        {
            LoseDiskDuringRecovery(simCluster, random, TargetPollsMax);
        }
        else if (isFullyRedundant)
        {
            SimOsd victim = random.Pick(simCluster.Osds);
            LoseDisk(simCluster, random, victim);
            if (random.NextBool(PowerFailureShare))
            {
                FailPower(simCluster, random, victim);
            }
        }
    }

    /// <summary>
    /// Simulates a power failure that also takes down all other OSDs. The first to return is the one with the empty
    /// disk.
    /// </summary>
    private void FailPower(SimCluster simCluster, SeededRandom random, SimOsd first)
    {
        simCluster.Coverage.Count("fault", "power failure with a disk lost");
        foreach (SimOsd osd in simCluster.Osds.Where(o => o != first && o.Process is { HasMap: true }))
        {
            string address = osd.Process!.NetworkAddress;
            osd.Kill();
            simCluster.Monitor.MarkDown(osd.Id, address, DownCause.ProcessGone);
        }

        long outageUs = random.NextInRange(OutageMinUs, OutageMaxUs);
        simCluster.Events.Schedule(PollIntervalUs, () => PollOutage(simCluster, first, outageUs));
    }

    /// <summary>Starts the other OSDs if the outage is over, and otherwise polls again later.</summary>
    private void PollOutage(SimCluster simCluster, SimOsd first, long remainingUs)
    {
        if (remainingUs > 0 && !_isHealed)
        {
            // The outage counts down slowly until the first OSD is back, so that this OSD usually runs alone for a
            // while.
            long elapsedUs = first.IsRunning ? PollIntervalUs : PollIntervalUs / 4;
            simCluster.Events.Schedule(PollIntervalUs, () => PollOutage(simCluster, first, remainingUs - elapsedUs));
            return;
        }

        foreach (SimOsd osd in simCluster.Osds.Where(o => o != first))
        {
            osd.Start();
        }
    }

    /// <summary>
    /// Waits for the worst case, which is losing a primary that still has to recover its replicas. If no PG starts to
    /// recover in time, a random OSD loses its disk.
    /// </summary>
    private void LoseDiskDuringRecovery(SimCluster simCluster, SeededRandom random, int pollsLeft)
    {
        PgStats? recovering = simCluster.Stats.Values.FirstOrDefault(IsRecovering);
        if (recovering is not null)
        {
            SimOsd primary = simCluster.Osds[recovering.ReportedBy.Value];
            LoseDisk(simCluster, random, primary);
            return;
        }

        if (pollsLeft == 0)
        {
            SimOsd victim = random.Pick(simCluster.Osds);
            LoseDisk(simCluster, random, victim);
            return;
        }

        simCluster.Events.Schedule(TargetPollIntervalUs, () =>
            LoseDiskDuringRecovery(simCluster, random, pollsLeft - 1)
        );
    }

    private static bool IsRecovering(PgStats stats) => stats.State.Contains("recovering", StringComparison.Ordinal);

    private void LoseDisk(SimCluster simCluster, SeededRandom random, SimOsd osd)
    {
        if (_isReplacing || osd.Process is not { HasMap: true } process)
        {
            return;
        }

        string address = process.NetworkAddress;
        simCluster.Coverage.Count("fault", "disk lost");
        _isReplacing = true;
        osd.LoseDisk();
        simCluster.Monitor.MarkDown(osd.Id, address, DownCause.ProcessGone);

        long delayUs = random.NextInRange(PollIntervalUs, ReplacementDelayMaxUs);
        simCluster.Events.Schedule(delayUs, () => Replace(simCluster, osd));
    }

    /// <summary>
    /// Takes the next step in replacing a lost disk, and repeats until the cluster is clean. The steps are to destroy
    /// the OSD, to create it again with the new disk, and to start it.
    /// </summary>
    private void Replace(SimCluster simCluster, SimOsd osd)
    {
        OsdState? state = simCluster.Monitor.Map.GetOsd(osd.Id);
        bool isRecreated = state is { Destroyed: false } && state.Uuid == osd.DiskUuid;
        if (isRecreated)
        {
            // The old certificate was revoked when the OSD was destroyed, so the new disk comes with a new one.
            osd.Generation = simCluster.Monitor.Map.GetNextCertGeneration(osd.Id.ToString());
            osd.Start();
            if (simCluster.IsClean)
            {
                _isReplacing = false;
                return;
            }

            AcceptUnprovenLosses(simCluster);
        }
        else if (state is { Destroyed: true })
        {
            simCluster.Monitor.Submit(SimCommands.CreateOsd(osd.Id.Value, osd.DisksLost));
        }
        else
        {
            // The monitor rejects this command while the map shows the OSD as up.
            simCluster.Monitor.Submit(SimCommands.DestroyOsd(osd.Id));
        }

        simCluster.Events.Schedule(PollIntervalUs, () => Replace(simCluster, osd));
    }

    /// <summary>
    /// Accepts the losses that PGs cannot rule out because of trimmed maps, and no others. The checkers are not informed,
    /// so they still require every acknowledged write.
    /// </summary>
    private static void AcceptUnprovenLosses(SimCluster simCluster)
    {
        IEnumerable<PgHost> hosts = simCluster.Osds.SelectMany(static osd => osd.Process?.Pgs ?? []);
        foreach (PlacementGroup pg in hosts.Select(static host => host.Group).Where(HasUnprovenLoss))
        {
            LossAccept accept = new()
            {
                Pgs = { $"{pg.Id.WithoutShard}" },
                Kinds = { LossKind.RecentWrites },
                ReportedEpoch = pg.Map.Epoch.Value,
                Confirm = true,
            };
            simCluster.Coverage.Count("fault", "a loss that trimmed maps cannot rule out is accepted");
            simCluster.Monitor.Submit(new Command { LossAccept = accept });
        }
    }

    private static bool HasUnprovenLoss(PlacementGroup pg) =>
        pg.Core.State is Incomplete incomplete
        && !incomplete.BlockedBy.Any()
        && LossDetector.IsLossOnlyPossible(pg.Core);
}
