using Cairn.Maps;
using Cairn.Monitor.State.Wire;
using Cairn.Pg;
using Cairn.Pg.Info;
using Cairn.Simulation.Cluster;
using Cairn.Simulation.Randomness;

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

    private bool _isReplacing;
    private bool _isHealed;

    public override void Heal(SimCluster simCluster) => _isHealed = true;

    protected override void Inject(SimCluster simCluster, SeededRandom random, long untilUs)
    {
        bool othersHaveAll =
            simCluster.IsClean && simCluster.Network.IsFullyConnected && simCluster.Osds.All(static o => o.IsRunning);
        if (_isReplacing)
        {
            return;
        }

        if (isDisaster)
        {
            LoseDiskDuringRecovery(simCluster, random, TargetPollsMax);
        }
        else if (othersHaveAll)
        {
            SimOsd victim = random.Pick(simCluster.Osds);
            LoseDisk(simCluster, random, victim);
            if (random.NextBool(0.4))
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

        StartAfter(simCluster, random, first, random.NextInRange(1_000_000, 12_000_000));
    }

    private void StartAfter(SimCluster simCluster, SeededRandom random, SimOsd first, long waitUs) =>
        simCluster.Events.Schedule(PollIntervalUs, () =>
        {
            if (waitUs > 0 && !_isHealed)
            {
                // The wait starts when the first OSD is back.
                StartAfter(
                    simCluster,
                    random,
                    first,
                    first.IsRunning ? waitUs - PollIntervalUs : waitUs - (PollIntervalUs / 4)
                );
                return;
            }

            foreach (SimOsd osd in simCluster.Osds.Where(o => o != first))
            {
                osd.Start();
            }
        });

    // The worst case is losing a primary that still has to recover its replicas.
    private void LoseDiskDuringRecovery(SimCluster simCluster, SeededRandom random, int pollsLeft)
    {
        PgStats? recovering = simCluster.Stats.Values.FirstOrDefault(static s =>
            s.State.Contains("recovering", StringComparison.Ordinal)
        );
        if (recovering is not null || pollsLeft == 0)
        {
            LoseDisk(
                simCluster,
                random,
                recovering is null ? random.Pick(simCluster.Osds) : simCluster.Osds[recovering.ReportedBy.Value]
            );
        }
        else
        {
            simCluster.Events.Schedule(TargetPollIntervalUs, () =>
                LoseDiskDuringRecovery(simCluster, random, pollsLeft - 1)
            );
        }
    }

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
        simCluster.Events.Schedule(random.NextInRange(PollIntervalUs, 8_000_000), () => Replace(simCluster, osd));
    }

    private void Replace(SimCluster simCluster, SimOsd osd)
    {
        OsdState? state = simCluster.Monitor.Map.GetOsd(osd.Id);
        if (state is { Destroyed: false } && state.Uuid == osd.DiskUuid)
        {
            // The old certificate was revoked when the OSD was destroyed, so the new disk comes with a new one.
            osd.Generation = simCluster.Monitor.Map.GetNextCertGeneration(osd.Id.ToString());
            osd.Start();
            if (simCluster.IsClean)
            {
                _isReplacing = false;
                return;
            }
        }
        else if (state is { Destroyed: true })
        {
            simCluster.Monitor.Submit(SimCommands.CreateOsd(osd.Id.Value, osd.DisksLost));
        }
        else
        {
            // This is rejected while the map shows the OSD as up.
            simCluster.Monitor.Submit(SimCommands.DestroyOsd(osd.Id));
        }

        simCluster.Events.Schedule(PollIntervalUs, () => Replace(simCluster, osd));
    }
}
