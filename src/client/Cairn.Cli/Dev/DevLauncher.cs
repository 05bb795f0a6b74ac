using System.Globalization;
using System.Net;
using Cairn.Cli.Cluster;
using Cairn.Cli.Shell;
using Cairn.Common;
using Cairn.Configuration;
using Cairn.Hosting.Certificates;
using Cairn.Hosting.Options;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Messaging;
using Cairn.Messaging.ControlPlane;
using Cairn.Messaging.Wire;
using Cairn.Security;
using Google.Protobuf;
using Grpc.Core;

namespace Cairn.Cli.Dev;

/// <summary>Makes the folders of a dev cluster and starts its daemons, as much at once as their order allows.</summary>
internal sealed class DevLauncher(TextWriter progress, TimeProvider time)
{
    private static readonly TimeSpan Poll = TimeSpan.FromMilliseconds(50);
    private static readonly TimeSpan StartMax = TimeSpan.FromSeconds(60);

    public TimeProvider Time => time;

    /// <summary>Creates a cluster, and returns when all OSDs are up.</summary>
    public async Task<DevCluster> CreateAsync(
        DevCluster cluster, IPAddress address, IReadOnlyList<KeyValuePair<string, string>> settings, CancellationToken cancellationToken)
    {
        DevConf.Write(cluster, address, settings);
        // Checks the settings before anything starts.
        CairnConfig config = KnownOptions.LoadConfig(cluster.ConfPath, "client.admin");
        IssueCertificates(cluster, config.TlsDirectory);
        cluster.Save();

        Dictionary<DevDaemon, Guid> uuids = cluster.Osds.ToDictionary(o => o, _ => Guid.NewGuid());
        progress.WriteLine($"making {cluster.Monitors.Count()} monitors and {cluster.Osds.Count()} OSDs in {cluster.Folder}");
        // The ids are known beforehand, so the OSDs' stores are made while the monitors elect their leader.
        Task stores = Task.WhenAll(
            uuids.Select(o => DaemonPrograms.MkfsAsync(cluster, o.Key, ["--uuid", o.Value.ToString()], cancellationToken)));
        await Task.WhenAll(cluster.Monitors.Select(m => DaemonPrograms.MkfsAsync(cluster, m, ["--new-cluster"], cancellationToken)));
        cluster = Start(cluster, cluster.Monitors);
        await using Monitors monitors = new(config, time);
        await WaitForLeaderAsync(cluster, cluster.Monitors, monitors, cancellationToken);
        await Task.WhenAll(uuids.Select(o => CreateOsdAsync(monitors, o.Key, o.Value, cancellationToken)));
        await stores;
        cluster = Start(cluster, cluster.Osds);
        await WaitForOsdsAsync(cluster, [.. cluster.Osds], Epoch.None, monitors, cancellationToken);
        return cluster;
    }

    /// <summary>Adds one OSD to a running cluster.</summary>
    public async Task<DevCluster> AddOsdAsync(DevCluster cluster, CancellationToken cancellationToken)
    {
        int id = cluster.Osds.Select(o => int.Parse(o.Id, CultureInfo.InvariantCulture)).DefaultIfEmpty(-1).Max() + 1;
        DevDaemon osd = new() { Name = $"osd.{id}" };
        CairnConfig config = KnownOptions.LoadConfig(cluster.ConfPath, "client.admin");
        Guid uuid = Guid.NewGuid();
        await using Monitors monitors = new(config, time);
        await IssueAsync(config, monitors, osd, cancellationToken);
        await CreateOsdAsync(monitors, osd, uuid, cancellationToken);
        await DaemonPrograms.MkfsAsync(cluster, osd, ["--uuid", uuid.ToString()], cancellationToken);
        // Write the section only once the OSD exists. Otherwise a retry would write it again, and a file with a duplicate option is
        // rejected.
        await File.AppendAllTextAsync(cluster.ConfPath, DevConf.OsdSection(osd), cancellationToken);
        cluster = Start(cluster, [osd]);
        await WaitForOsdsAsync(cluster, [osd], Epoch.None, monitors, cancellationToken);
        return cluster;
    }

    /// <summary>Adds one monitor to a running cluster, and returns when it is in the quorum.</summary>
    public async Task<DevCluster> AddMonitorAsync(DevCluster cluster, CancellationToken cancellationToken)
    {
        DevDaemon monitor = new() { Name = $"mon.{(char)(cluster.Monitors.Max(static m => m.Id[0]) + 1)}" };
        CairnConfig config = KnownOptions.LoadConfig(cluster.ConfPath, "client.admin");
        await using Monitors monitors = new(config, time);
        await IssueAsync(config, monitors, monitor, cancellationToken);
        SetAside(cluster.DataOf(monitor));
        (string address, string raft) = DevConf.AddMonitor(cluster, monitor);
        await monitors.ApplyAsync(
            new Command { MonAdd = new MonAdd { Name = monitor.Id, Address = address, RaftAddress = raft } }, cancellationToken);
        await DaemonPrograms.MkfsAsync(cluster, monitor, [], cancellationToken);
        cluster = Start(cluster, [monitor]);
        await WaitAsync(
            cluster,
            [monitor],
            $"{monitor.Name} to join",
            async _ => (await monitors.MonStatAsync(cancellationToken)).Monitors.Any(m => m.Name == monitor.Id && m.InQuorum),
            cancellationToken);
        return cluster;
    }

    /// <summary>
    /// Starts those of the given daemons that don't run, and waits until they serve. Others may stay dead, for a user who wants to see what
    /// the cluster does then.
    /// </summary>
    public async Task<DevCluster> ResumeAsync(DevCluster cluster, IEnumerable<DevDaemon> daemons, CancellationToken cancellationToken)
    {
        DevDaemon[] dead = [.. daemons.Where(d => !d.IsAlive)];
        DevDaemon[] deadOsds = [.. dead.Where(d => !d.IsMonitor)];
        cluster = Start(cluster, dead.Where(d => d.IsMonitor));
        await using Monitors monitors = new(KnownOptions.LoadConfig(cluster.ConfPath, "client.admin"), time);
        await WaitForLeaderAsync(cluster, dead.Where(d => d.IsMonitor), monitors, cancellationToken);
        cluster = await ForgetRemovedAsync(cluster, monitors, cancellationToken);
        if (deadOsds.Length == 0)
        {
            return cluster;
        }

        // One that was removed from the cluster can't come back to it.
        OsdMap map = await monitors.MapAsync(cancellationToken);
        DevDaemon[] osds = [.. deadOsds.Where(o => map.Osd(IdOf(o)) is not null)];
        if (osds.Length == 0)
        {
            throw new CliException(
                ErrorCode.OsdNotFound,
                $"{string.Join(", ", deadOsds.Select(o => o.Name))} was removed from the cluster: 'cairn dev add-osd' adds another");
        }

        cluster = Start(cluster, osds);
        await WaitForOsdsAsync(cluster, osds, map.Epoch, monitors, cancellationToken);
        return cluster;
    }

    private static async Task<DevCluster> ForgetRemovedAsync(DevCluster cluster, Monitors monitors, CancellationToken cancellationToken)
    {
        MonStatReply stat = await monitors.MonStatAsync(cancellationToken);
        DevCluster left = cluster with
        {
            Daemons = [.. cluster.Daemons.Where(d => !d.IsMonitor || d.IsAlive || stat.Monitors.Any(m => m.Name == d.Id))],
        };
        left.Save();
        return left;
    }

    /// <summary>Starts those that do not run.</summary>
    public static DevCluster StartDead(DevCluster cluster, IEnumerable<DevDaemon> daemons) =>
        Start(cluster, daemons.Where(d => !d.IsAlive));

    private static DevCluster Start(DevCluster cluster, IEnumerable<DevDaemon> daemons)
    {
        DevCluster started = cluster.With([.. daemons.Select(d => DaemonPrograms.Start(cluster, d))]);
        started.Save();
        return started;
    }

    /// <summary>Moves away the folder of a removed monitor with the same name. A new monitor must not start with it.</summary>
    private void SetAside(string folder)
    {
        if (Directory.Exists(folder))
        {
            Directory.Move(folder, $"{folder}.removed-{time.GetUtcNow():yyyyMMddTHHmmssfff}");
        }
    }

    private void IssueCertificates(DevCluster cluster, string tlsFolder)
    {
        using ClusterCa ca = ClusterCa.Create(tlsFolder, cluster.Fsid, time);
        foreach (string name in cluster.Daemons.Select(d => d.Name).Append("client.admin"))
        {
            ca.Issue(tlsFolder, EntityName.Parse(name), time);
        }
    }

    /// <summary>The name may have been another daemon's, whose certificates were voided when it was removed.</summary>
    private async Task IssueAsync(CairnConfig config, Monitors monitors, DevDaemon daemon, CancellationToken cancellationToken)
    {
        uint generation = (await monitors.MapAsync(cancellationToken)).GenerationFor(daemon.Name);
        using ClusterCa ca = ClusterCa.Open(config.TlsDirectory);
        ca.Issue(config.TlsDirectory, new Credential(EntityName.Parse(daemon.Name), generation), time);
    }

    private static Task CreateOsdAsync(Monitors monitors, DevDaemon osd, Guid uuid, CancellationToken cancellationToken) =>
        monitors.ApplyAsync(
            new Command
            {
                OsdCreate = new OsdCreate
                {
                    Uuid = ByteString.CopyFrom(uuid.ToByteArray(bigEndian: true)),
                    Id = int.Parse(osd.Id, CultureInfo.InvariantCulture),
                },
            },
            cancellationToken);

    private static OsdId IdOf(DevDaemon osd) => new(int.Parse(osd.Id, CultureInfo.InvariantCulture));

    private async Task WaitForLeaderAsync(
        DevCluster cluster, IEnumerable<DevDaemon> started, Monitors monitors, CancellationToken cancellationToken)
    {
        int alive = cluster.Monitors.Count(m => m.IsAlive);
        await WaitAsync(
            cluster,
            started,
            "the monitors to elect a leader",
            async deadline =>
            {
                if (monitors.Identity.HasEnded && !await TryRenewAsync(monitors, cancellationToken))
                {
                    return false;
                }

                foreach (MonitorService.MonitorServiceClient monitor in monitors.Each)
                {
                    ProbeReply? reply = await TryProbeAsync(monitor, deadline, cancellationToken);
                    // Epoch 1 creates the cluster. Before it, commands are refused.
                    if (reply is { HasLeader: true, Epoch: > 0 })
                    {
                        return true;
                    }

                    // Count the members that the monitor knows, not those in the cluster's folder: a promoted monitor needs no others.
                    if (reply?.Monitors is { Members.Count: > 0 } known && alive * 2 <= known.Members.Count)
                    {
                        throw new CliException(
                            ErrorCode.MonitorUnreachable,
                            $"{alive} of {known.Members.Count} monitors run: they have no leader before most do");
                    }
                }

                return false;
            },
            cancellationToken);
        progress.WriteLine("the monitors have a leader");
    }

    /// <returns>Null: it does not run, or not yet.</returns>
    private static async Task<ProbeReply?> TryProbeAsync(
        MonitorService.MonitorServiceClient monitor, DateTime deadline, CancellationToken cancellationToken)
    {
        try
        {
            return await monitor.ProbeAsync(new ProbeRequest(), deadline: deadline, cancellationToken: cancellationToken);
        }
        catch (RpcException e) when (e.StatusCode is StatusCode.Unavailable or StatusCode.Internal)
        {
            return null; // Internal: TLS failed, since its certificate has ended and is not renewed yet.
        }
    }

    private static async Task<bool> TryRenewAsync(Monitors monitors, CancellationToken cancellationToken)
    {
        try
        {
            await monitors.RenewAsync(cancellationToken);
            return true;
        }
        catch (MonitorException e) when (e.Status == StatusCode.Unavailable)
        {
            return false;
        }
    }

    /// <param name="before">The newest map when they were started. An OSD that was just killed may still be up in it.</param>
    private async Task WaitForOsdsAsync(
        DevCluster cluster, IReadOnlyCollection<DevDaemon> started, Epoch before, Monitors monitors, CancellationToken cancellationToken)
    {
        await WaitAsync(
            cluster,
            started,
            $"{started.Count} OSDs to be up",
            async _ =>
            {
                OsdMap map = await monitors.MapAsync(cancellationToken);
                return started.All(o => map.Osd(IdOf(o)) is { Up: true } osd && osd.UpFrom > before);
            },
            cancellationToken);
        progress.WriteLine($"{started.Count} OSDs are up");
    }

    /// <param name="started">The wait fails if one of these daemons ends.</param>
    private async Task WaitAsync(
        DevCluster cluster, IEnumerable<DevDaemon> started, string what,
        Func<DateTime, Task<bool>> isDone, CancellationToken cancellationToken)
    {
        DevDaemon[] awaited = [.. started.Select(d => cluster.Find(d.Name))];
        DateTime end = time.GetDeadline(StartMax);
        while (true)
        {
            try
            {
                if (await isDone(end))
                {
                    return;
                }
            }
            catch (RpcException e) when (e.StatusCode is StatusCode.Unavailable or StatusCode.DeadlineExceeded)
            {
                // Not listening yet.
            }

            if (awaited.FirstOrDefault(d => !d.IsAlive && !DevLog.SaysItWasRemoved(cluster, d)) is { } dead)
            {
                throw new CliException(
                    ErrorCode.ProgramFailed, $"{dead.Name} ended while waiting for {what}: {DevLog.LastLine(cluster, dead)}");
            }

            if (time.GetUtcNow().UtcDateTime > end)
            {
                throw new CliException(
                    ErrorCode.TimedOut, $"waited {Units.Age(StartMax)} for {what}; the logs are in {Path.Combine(cluster.Folder, "log")}");
            }

            await Task.Delay(Poll, time, cancellationToken);
        }
    }
}
