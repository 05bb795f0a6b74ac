using Cairn.Maps;
using Cairn.Pg;
using Cairn.Pg.Peering;
using Cairn.Simulation.Cluster;
using Cairn.Simulation.Randomness;

namespace Cairn.Simulation.Faults;

/// <summary>
/// Delays the message that would create a PG on a new member. Meanwhile, the PG moves back and is split, and its
/// children move as well. The message may therefore arrive at an OSD that has a child, but has never had the parent.
/// </summary>
public sealed class LateActivationFault(long meanGapUs) : RepeatedFault(meanGapUs)
{
    private const uint PgNumMax = 16;
    private const long PollIntervalUs = 1_000;
    private const long PollDurationUs = 1_000_000;
    private const long DelayMinUs = 500_000;
    private const long DelayMaxUs = 2_000_000;

    public override void Heal(SimCluster simCluster) => simCluster.Network.ClearDelays();

    protected override void Inject(SimCluster simCluster, SeededRandom random, long untilUs)
    {
        long deadlineUs = simCluster.Events.NowUs + PollDurationUs;
        if (deadlineUs >= untilUs)
        {
            return;
        }

        OsdId replaced = random.Pick(simCluster.Osds).Id;
        long delayUs = random.NextInRange(DelayMinUs, DelayMaxUs);

        // The primary must send its message before the next interval begins, and the split must be complete when the
        // message arrives.
        long splitAfterUs = delayUs / 8;
        simCluster.Monitor.Submit(SimCommands.MarkOut(replaced));
        Poll();

        void Poll()
        {
            Activation? activation = FindNextActivation(simCluster);
            if (activation is not null)
            {
                DelayLink(simCluster, activation.Primary, activation.Member, delayUs);
                simCluster.Events.Schedule(splitAfterUs, MoveBackAndSplit);
            }
            else if (simCluster.Events.NowUs < deadlineUs)
            {
                simCluster.Events.Schedule(PollIntervalUs, Poll);
            }
            else
            {
                simCluster.Monitor.Submit(SimCommands.MarkIn(replaced));
            }
        }

        void MoveBackAndSplit()
        {
            simCluster.Monitor.Submit(SimCommands.MarkIn(replaced));
            Split(simCluster);
        }
    }

    /// <summary>Finds a primary that is about to activate a PG on a member that does not have it.</summary>
    private static Activation? FindNextActivation(SimCluster simCluster)
    {
        foreach (SimOsd primary in simCluster.Osds)
        {
            foreach (PgHost host in primary.Process?.Pgs ?? [])
            {
                PgCore pg = host.Group.Core;
                if (pg.State is not WaitUpThru)
                {
                    continue;
                }

                SimOsd? member = FindNewMember(simCluster, pg);
                if (member is not null)
                {
                    return new Activation(primary, member);
                }
            }
        }

        return null;
    }

    private static SimOsd? FindNewMember(SimCluster simCluster, PgCore pg)
    {
        foreach (PeerId peer in pg.Interval.Acting.Where(static peer => peer.IsValid))
        {
            SimOsd member = simCluster.Osds[peer.Osd.Value];
            PgId replica = pg.Id with { Shard = peer.Shard };
            if (member.Process is { HasMap: true } process && process.Find(replica) is null)
            {
                return member;
            }
        }

        return null;
    }

    private static void DelayLink(SimCluster simCluster, SimOsd from, SimOsd to, long delayUs)
    {
        simCluster.Trace($"network: messages from {from.Id} to {to.Id} are delayed by {delayUs / 1000} ms");
        simCluster.Coverage.Count("fault", "late activation");
        simCluster.Network.Delay(from.Address, to.Address, delayUs);
        simCluster.Events.Schedule(delayUs, () => simCluster.Network.Delay(from.Address, to.Address, 0));
    }

    private static void Split(SimCluster simCluster)
    {
        if (!simCluster.Monitor.Map.Pools.TryGetValue(Simulation.PoolId, out Pool? pool) || pool.PgNum >= PgNumMax)
        {
            return;
        }

        uint pgNum = Math.Min(2 * pool.PgNum, PgNumMax);
        simCluster.Monitor.Submit(SimCommands.SetPool(pool.Name, "pg_num", pgNum));
        simCluster.Monitor.Submit(SimCommands.SetPool(pool.Name, "pgp_num", pgNum));
    }

    private sealed record Activation(SimOsd Primary, SimOsd Member);
}
