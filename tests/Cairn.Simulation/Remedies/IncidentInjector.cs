using Cairn.Erasure;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Objects;
using Cairn.Simulation.Cluster;
using Cairn.Simulation.Randomness;

namespace Cairn.Simulation.Remedies;

/// <summary>Makes incidents happen, regardless of how many the pool can tolerate.</summary>
internal sealed class IncidentInjector(SimCluster simCluster, SeededRandom random, Hardware hardware)
{
    private const long LongestOutageUs = 25_000_000;

    /// <summary>The damage is in the first stripe of every shard, so it is equivalent to the loss of that shard.</summary>
    private static readonly ByteRange FirstBytes = new(0, 16);

    public void Inject(Incident incident)
    {
        SimOsd[] intact = [.. simCluster.Osds.Where(hardware.HasData)];
        if (intact.Length == 0)
        {
            return;
        }

        SimOsd victim = random.Pick(intact);
        simCluster.Coverage.Count("incident", $"{incident}");
        simCluster.Trace($"incident: {incident} at {victim.Id} on {victim.Host}");
        switch (incident)
        {
            case Incident.DiskLoss:
                hardware.LoseDisk(victim);
                break;
            case Incident.HostLoss:
                LoseHost(victim.Host);
                break;
            case Incident.OsdCrash:
                hardware.Crash(victim, PickOutageUs());
                break;
            case Incident.HostOutage:
                hardware.CutPower(victim.Host, PickOutageUs());
                break;
            case Incident.Corruption:
                Corrupt(victim);
                break;
            case Incident.BrokenLinks:
                BreakLinks(victim);
                break;
            case Incident.ForgottenFlag:
                simCluster.Monitor.Submit(
                    SimCommands.SetFlag(random.Pick(["noout", "norecover", "nobackfill", "noup"]))
                );
                break;
            case Incident.NeedlessMarkOut:
                simCluster.Monitor.SubmitChecked(SimCommands.MarkOut(victim.Id), static _ => { });
                break;
            case Incident.StalledBackfill:
                StallBackfill(victim);
                break;
        }
    }

    private long PickOutageUs() => random.NextInRange(0, random.Pick([1_000_000, 10_000_000, LongestOutageUs]));

    private void StallBackfill(SimOsd victim)
    {
        simCluster.Monitor.Submit(SimCommands.SetFlag("nobackfill"));
        hardware.Crash(victim, LongestOutageUs);
        simCluster.Monitor.Submit(SimCommands.MarkOut(victim.Id));

        OsdLost lost = new() { Osd = victim.Id.Value, Confirm = true };
        simCluster.Monitor.Submit(new Command { OsdLost = lost });
    }

    private void LoseHost(string host)
    {
        foreach (SimOsd osd in hardware.GetOsds(host))
        {
            hardware.LoseDisk(osd);
        }

        if (random.NextBool(0.5))
        {
            hardware.AbandonHost(host);
        }
    }

    private void BreakLinks(SimOsd victim)
    {
        SimOsd[] others = [.. simCluster.Osds.Where(osd => osd.Host != victim.Host)];
        if (others.Length > 0)
        {
            hardware.BreakLinks(victim, random.Pick(others).Host);
        }
    }

    /// <summary>Corrupts an object on one OSD, and sometimes on others too.</summary>
    private void Corrupt(SimOsd victim)
    {
        ObjectId[] stored = [.. victim.Disk.Store.Content.Values.SelectMany(static pg => pg.Objects.Keys)];
        ObjectId[] heads = Array.FindAll(stored, static id => !id.IsPending && !id.IsTemp);
        if (heads.Length == 0)
        {
            return;
        }

        ObjectId target = random.Pick(heads);
        List<SimOsd> others = random.PickSome(simCluster.Osds, random.Pick([0, 0, 0.5, 1]));
        foreach (SimOsd osd in others.Append(victim).Distinct())
        {
            foreach (PgId pg in osd.Disk.Store.ListCollections())
            {
                if (osd.Disk.Store.TryStat(pg, target, out _) && osd.Disk.Store.UnflushedCount == 0)
                {
                    osd.Disk.Store.AddBadRange(pg, target, FirstBytes);
                    simCluster.Trace($"{osd.Id}: corrupted {target} in pg {pg}");
                }
            }
        }
    }
}
