using System.Globalization;
using Cairn.Maps;
using Cairn.Maps.Stats;
using Cairn.Monitor.State.Wire;
using Cairn.Simulation.Cluster;
using Cairn.Simulation.Randomness;

namespace Cairn.Simulation.Remedies;

/// <summary>
/// The hosts, disks and cables as a person in the machine room knows them. It knows whether a disk is permanently
/// lost, which the cluster cannot, and performs the host actions of remedies if they are possible.
/// </summary>
internal sealed class Hardware(SimCluster simCluster, SeededRandom random)
{
    /// <summary>The number of further disks, including those in new hosts. Good advice needs far fewer.</summary>
    private const int SpareDisks = 16;

    /// <summary>The time from which each OSD that has had an outage can be started again.</summary>
    private readonly Dictionary<OsdId, long> _outageEndsUs = [];

    private readonly HashSet<string> _abandonedHosts = [];
    private readonly List<(SimOsd A, SimOsd B)> _brokenLinks = [];

    /// <summary>The last time at which a disk, a daemon or a link has failed.</summary>
    public long LastFailureUs { get; private set; }

    /// <summary>Whether an OSD cannot be started yet, but can be later.</summary>
    public bool HasOutage => simCluster.Osds.Any(IsInOutage);

    private OsdMap Map => simCluster.Monitor.Map;

    private long NowUs => simCluster.Events.NowUs;

    /// <summary>Whether an OSD still has the disk that the map knows, and has not been destroyed.</summary>
    public bool HasData(SimOsd osd) => Map.GetOsd(osd.Id) is { Destroyed: false } state && state.Uuid == osd.DiskUuid;

    public SimOsd GetOsd(string name) =>
        simCluster.Osds[int.Parse(name["osd.".Length..], CultureInfo.InvariantCulture)];

    public SimOsd[] GetOsds(string host) => [.. simCluster.Osds.Where(osd => osd.Host == host)];

    public void LoseDisk(SimOsd osd)
    {
        LastFailureUs = NowUs;
        osd.LoseDisk();
    }

    /// <summary>Decides that a lost host will never be rebuilt, so that it cannot get new disks.</summary>
    public void AbandonHost(string host) => _abandonedHosts.Add(host);

    /// <summary>Kills an OSD. Its host notifies the monitors.</summary>
    public void Crash(SimOsd osd, long outageUs)
    {
        if (osd.Process is not null)
        {
            simCluster.Monitor.MarkDown(osd.Id, osd.Process.NetworkAddress, DownCause.ProcessGone);
        }

        BeginOutage(osd, outageUs);
    }

    public void CutPower(string host, long outageUs)
    {
        foreach (SimOsd osd in GetOsds(host))
        {
            BeginOutage(osd, outageUs);
        }
    }

    public void BreakLinks(SimOsd osd, string otherHost)
    {
        LastFailureUs = NowUs;
        foreach (SimOsd peer in GetOsds(otherHost))
        {
            _brokenLinks.Add((osd, peer));
            simCluster.Network.Block(osd.Address, peer.Address);
            simCluster.Network.Block(peer.Address, osd.Address);
        }
    }

    /// <summary>Whether a host action can be performed now. Manual work is not simulated.</summary>
    public bool CanPerform(HostTask task) =>
        task.Action switch
        {
            HostAction.Inspect or HostAction.StopDaemon or HostAction.RepairLinks => true,
            HostAction.StartDaemon or HostAction.RestartDaemon => CanStart(GetOsd(task.Daemon)),
            HostAction.RestoreHost => GetStoppedOsds(task.Host).Any(CanStart),
            HostAction.ReplaceDisk => CanInstallDisk(GetOsd(task.Daemon)),
            HostAction.AddDisk => HasSpareDisks(1) && ListWorkingHosts(task.Host).Length > 0,
            HostAction.JoinHost => HasSpareDisks(simCluster.Options.OsdsPerHost),
            _ => false,
        };

    /// <summary>Performs a host action for which <see cref="CanPerform"/> is true.</summary>
    public void Perform(HostTask task)
    {
        switch (task.Action)
        {
            case HostAction.StartDaemon:
                StartIfStopped(GetOsd(task.Daemon));
                break;
            case HostAction.RestartDaemon:
                Restart(GetOsd(task.Daemon));
                break;
            case HostAction.StopDaemon:
                LastFailureUs = NowUs;
                GetOsd(task.Daemon).Stop();
                break;
            case HostAction.RestoreHost:
                RestoreHost(task.Host);
                break;
            case HostAction.RepairLinks:
                RepairLinks(GetOsd(task.Daemon));
                break;
            case HostAction.ReplaceDisk:
                ReplaceDisk(GetOsd(task.Daemon));
                break;
            case HostAction.AddDisk:
                AddDisk(random.Pick(ListWorkingHosts(task.Host)));
                break;
            case HostAction.JoinHost:
                AddHost();
                break;
        }
    }

    private void BeginOutage(SimOsd osd, long outageUs)
    {
        LastFailureUs = NowUs;
        _outageEndsUs[osd.Id] = Math.Max(_outageEndsUs.GetValueOrDefault(osd.Id), NowUs + outageUs);
        osd.Kill();
    }

    private bool IsInOutage(SimOsd osd) => _outageEndsUs.GetValueOrDefault(osd.Id) > NowUs;

    private bool CanStart(SimOsd osd) => HasData(osd) && !IsInOutage(osd);

    /// <summary>The monitors refuse a new disk for an OSD that has not been destroyed.</summary>
    private bool CanInstallDisk(SimOsd osd) =>
        Map.GetOsd(osd.Id) is { Destroyed: true } && !_abandonedHosts.Contains(osd.Host) && !IsInOutage(osd);

    private bool HasSpareDisks(int count) => simCluster.Osds.Count + count <= simCluster.Options.OsdCount + SpareDisks;

    /// <param name="host">The name of a host, or an empty string for all hosts.</param>
    private IEnumerable<SimOsd> GetStoppedOsds(string host) =>
        simCluster.Osds.Where(osd => !osd.IsRunning && (host.Length == 0 || osd.Host == host));

    /// <param name="host">The name of a host, or an empty string for all hosts.</param>
    private string[] ListWorkingHosts(string host)
    {
        IEnumerable<SimOsd> working = simCluster.Osds.Where(o => !IsInOutage(o) && !_abandonedHosts.Contains(o.Host));
        return [.. working.Select(static osd => osd.Host).Distinct().Where(name => host.Length == 0 || name == host)];
    }

    /// <summary>Like <c>systemctl start</c>, this does nothing to an OSD that is running.</summary>
    private static void StartIfStopped(SimOsd osd)
    {
        if (!osd.IsRunning)
        {
            osd.Start();
        }
    }

    private void Restart(SimOsd osd)
    {
        if (osd.IsRunning)
        {
            LastFailureUs = NowUs;
        }

        osd.Stop();
        osd.Start();
    }

    private void RestoreHost(string host)
    {
        foreach (SimOsd osd in GetStoppedOsds(host).Where(CanStart))
        {
            osd.Start();
        }
    }

    private void RepairLinks(SimOsd osd)
    {
        foreach ((SimOsd a, SimOsd b) in _brokenLinks.Where(link => link.A == osd || link.B == osd))
        {
            simCluster.Network.Unblock(a.Address, b.Address);
            simCluster.Network.Unblock(b.Address, a.Address);
        }
    }

    private void ReplaceDisk(SimOsd osd)
    {
        // The old disk is still there if it was replaced although it works.
        if (osd.DiskUuid == Map.GetOsd(osd.Id)!.Uuid)
        {
            osd.LoseDisk();
        }

        CreateAndStart(osd);
    }

    private void AddHost()
    {
        string host = $"new-host-{simCluster.Osds.Count}";
        for (int disk = 0; disk < simCluster.Options.OsdsPerHost; disk++)
        {
            AddDisk(host);
        }
    }

    private void AddDisk(string host)
    {
        SimOsd osd = simCluster.AddOsd(host);
        osd.CapacityBytes = simCluster.Osds[0].CapacityBytes;
        CreateAndStart(osd);
    }

    private void CreateAndStart(SimOsd osd)
    {
        simCluster.Monitor.Submit(SimCommands.CreateOsd(osd.Id.Value, osd.DisksLost), _ =>
        {
            osd.Generation = Map.GetNextCertGeneration(osd.Id.ToString());

            // Another incident may have struck in the meantime.
            if (CanStart(osd))
            {
                osd.Start();
            }
        });
    }
}
