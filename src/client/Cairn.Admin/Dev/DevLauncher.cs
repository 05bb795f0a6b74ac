using System.Globalization;
using System.Net;
using Cairn.Admin.Connection;
using Cairn.Client;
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

namespace Cairn.Admin.Dev;

/// <summary>
/// Creates the directories of a dev cluster and starts its daemons, in parallel where their dependencies allow.
/// </summary>
internal sealed class DevLauncher(Action<string>? notify, TimeProvider time)
{
    private static readonly TimeSpan PollInterval = TimeSpan.FromMilliseconds(50);
    private static readonly TimeSpan StartTimeout = TimeSpan.FromSeconds(60);

    /// <summary>Creates a cluster, and returns when all OSDs are up.</summary>
    public async Task<DevCluster> CreateClusterAsync(
        DevCluster cluster,
        IPAddress address,
        IReadOnlyList<KeyValuePair<string, string>> settings,
        CancellationToken cancellationToken
    )
    {
        DevConfigWriter.Write(cluster, address, settings);
        // Validate the settings before starting anything.
        CairnConfig config = KnownOptions.LoadConfig(cluster.ConfPath, "client.admin");
        IssueCertificates(cluster, config.TlsDirectory);
        cluster.Save();

        Dictionary<DevDaemon, Guid> uuids = cluster.Osds.ToDictionary(o => o, _ => Guid.NewGuid());
        notify?.Invoke(
            $"creating {UnitFormatter.Pluralize(cluster.Monitors.Count(), "monitor")} "
                + $"and {UnitFormatter.Pluralize(cluster.Osds.Count(), "OSD")} in {cluster.RootDirectory}"
        );
        // The IDs are known in advance, so the OSDs' stores are created while the monitors elect a leader.
        Task stores = Task.WhenAll(
            uuids.Select(o =>
                DaemonProcessRunner.MkfsAsync(cluster, o.Key, ["--uuid", o.Value.ToString()], cancellationToken)
            )
        );
        await Task.WhenAll(
            cluster.Monitors.Select(m =>
                DaemonProcessRunner.MkfsAsync(cluster, m, ["--new-cluster"], cancellationToken)
            )
        );
        cluster = StartDaemons(cluster, cluster.Monitors);
        await using MonitorConnection monitorConnection = Connect(config);
        await WaitForLeaderAsync(cluster, cluster.Monitors, monitorConnection, cancellationToken);
        await Task.WhenAll(uuids.Select(o => CreateOsdAsync(monitorConnection, o.Key, o.Value, cancellationToken)));
        await stores;
        cluster = StartDaemons(cluster, cluster.Osds);
        await WaitForOsdsAsync(cluster, [.. cluster.Osds], Epoch.None, monitorConnection, cancellationToken);
        return cluster;
    }

    /// <summary>Adds one OSD to a running cluster.</summary>
    public async Task<DevCluster> AddOsdAsync(DevCluster cluster, CancellationToken cancellationToken)
    {
        int id = cluster.Osds.Select(o => int.Parse(o.Id, CultureInfo.InvariantCulture)).DefaultIfEmpty(-1).Max() + 1;
        DevDaemon osd = new() { Name = $"osd.{id}" };
        CairnConfig config = KnownOptions.LoadConfig(cluster.ConfPath, "client.admin");
        Guid uuid = Guid.NewGuid();
        await using MonitorConnection monitorConnection = Connect(config);
        await IssueCertificateAsync(config, monitorConnection, osd, cancellationToken);
        await CreateOsdAsync(monitorConnection, osd, uuid, cancellationToken);
        await DaemonProcessRunner.MkfsAsync(cluster, osd, ["--uuid", uuid.ToString()], cancellationToken);
        // Write the section only once the OSD exists. Otherwise a retry would write it again, and a file with a
        // duplicate option is rejected.
        await File.AppendAllTextAsync(cluster.ConfPath, DevConfigWriter.FormatOsdSection(osd), cancellationToken);
        cluster = StartDaemons(cluster, [osd]);
        await WaitForOsdsAsync(cluster, [osd], Epoch.None, monitorConnection, cancellationToken);
        return cluster;
    }

    /// <summary>Adds one monitor to a running cluster, and returns when it is in the quorum.</summary>
    public async Task<DevCluster> AddMonitorAsync(DevCluster cluster, CancellationToken cancellationToken)
    {
        DevDaemon monitor = new() { Name = $"mon.{(char)(cluster.Monitors.Max(static m => m.Id[0]) + 1)}" };
        CairnConfig config = KnownOptions.LoadConfig(cluster.ConfPath, "client.admin");
        await using MonitorConnection monitorConnection = Connect(config);
        await IssueCertificateAsync(config, monitorConnection, monitor, cancellationToken);
        ArchiveOldDirectory(cluster.GetDataDirectory(monitor));
        (string address, string raft) = DevConfigWriter.AddMonitor(cluster, monitor);
        await monitorConnection.ExecuteCommandAsync(
            new Command
            {
                MonAdd = new MonAdd
                {
                    Name = monitor.Id,
                    Address = address,
                    RaftAddress = raft,
                },
            },
            cancellationToken
        );
        await DaemonProcessRunner.MkfsAsync(cluster, monitor, [], cancellationToken);
        cluster = StartDaemons(cluster, [monitor]);
        await WaitUntilAsync(
            cluster,
            [monitor],
            $"{monitor.Name} to join",
            async _ =>
                (await monitorConnection.GetMonStatAsync(cancellationToken)).Monitors.Any(m =>
                    m.Name == monitor.Id && m.InQuorum
                ),
            cancellationToken
        );
        return cluster;
    }

    /// <summary>
    /// Starts those of the given daemons that are not running, and waits until they are ready. Other daemons stay down,
    /// so that a user can see how the cluster behaves without them.
    /// </summary>
    public async Task<DevCluster> StartStoppedDaemonsAsync(
        DevCluster cluster,
        IEnumerable<DevDaemon> daemons,
        CancellationToken cancellationToken
    )
    {
        ILookup<bool, DevDaemon> dead = daemons.Where(d => !d.IsAlive).ToLookup(d => d.IsService);
        cluster = StartDaemons(await StartStorageAsync(cluster, [.. dead[false]], cancellationToken), dead[true]);
        foreach (DevDaemon service in dead[true])
        {
            await WaitUntilAsync(
                cluster,
                [service],
                $"cairn-{service.Name} to listen",
                _ => DevServices.IsListeningAsync(cluster, service.Name, cancellationToken),
                cancellationToken
            );
        }

        return cluster;
    }

    private async Task<DevCluster> StartStorageAsync(
        DevCluster cluster,
        DevDaemon[] dead,
        CancellationToken cancellationToken
    )
    {
        DevDaemon[] deadOsds = [.. dead.Where(d => !d.IsMonitor)];
        cluster = StartDaemons(cluster, dead.Where(d => d.IsMonitor));
        await using MonitorConnection monitorConnection = Connect(
            KnownOptions.LoadConfig(cluster.ConfPath, "client.admin")
        );
        await WaitForLeaderAsync(cluster, dead.Where(d => d.IsMonitor), monitorConnection, cancellationToken);
        cluster = await PruneRemovedMonitorsAsync(cluster, monitorConnection, cancellationToken);
        if (deadOsds.Length == 0)
        {
            return cluster;
        }

        // An OSD that was removed from the cluster cannot rejoin it.
        OsdMap map = await monitorConnection.GetMapAsync(cancellationToken);
        DevDaemon[] osds = [.. deadOsds.Where(o => map.GetOsd(GetOsdId(o)) is not null)];
        if (osds.Length == 0)
        {
            throw new AdminException(
                ErrorCode.OsdNotFound,
                $"cannot start {string.Join(", ", deadOsds.Select(o => o.Name))}: no longer in the cluster; "
                    + "run 'cairn dev add-osd' to add a new OSD"
            );
        }

        cluster = StartDaemons(cluster, osds);
        await WaitForOsdsAsync(cluster, osds, map.Epoch, monitorConnection, cancellationToken);
        return cluster;
    }

    private static async Task<DevCluster> PruneRemovedMonitorsAsync(
        DevCluster cluster,
        MonitorConnection monitorConnection,
        CancellationToken cancellationToken
    )
    {
        MonStatReply stat = await monitorConnection.GetMonStatAsync(cancellationToken);
        DevCluster left = cluster with
        {
            Daemons =
            [
                .. cluster.Daemons.Where(d => !d.IsMonitor || d.IsAlive || stat.Monitors.Any(m => m.Name == d.Id)),
            ],
        };
        left.Save();
        return left;
    }

    /// <summary>Starts those of the given daemons that are not running.</summary>
    public static DevCluster StartIfStopped(DevCluster cluster, IEnumerable<DevDaemon> daemons) =>
        StartDaemons(cluster, daemons.Where(d => !d.IsAlive));

    private static DevCluster StartDaemons(DevCluster cluster, IEnumerable<DevDaemon> daemons)
    {
        DevCluster started = cluster.WithDaemons([.. daemons.Select(d => DaemonProcessRunner.Start(cluster, d))]);
        started.Save();
        return started;
    }

    /// <summary>
    /// Renames the directory of a removed monitor with the same name. A new monitor must not reuse it.
    /// </summary>
    private void ArchiveOldDirectory(string directory)
    {
        if (Directory.Exists(directory))
        {
            Directory.Move(directory, $"{directory}.removed-{time.GetUtcNow():yyyyMMddTHHmmssfff}");
        }
    }

    private void IssueCertificates(DevCluster cluster, string tlsDirectory)
    {
        using ClusterCa ca = ClusterCa.Create(tlsDirectory, cluster.Fsid, time);
        foreach (string name in cluster.Daemons.Select(d => d.Name).Append("client.admin"))
        {
            ca.Issue(tlsDirectory, EntityName.Parse(name), time);
        }
    }

    /// <summary>
    /// Issues a certificate with the current generation. The name may have belonged to a removed daemon, whose
    /// certificates were revoked.
    /// </summary>
    private async Task IssueCertificateAsync(
        CairnConfig config,
        MonitorConnection monitorConnection,
        DevDaemon daemon,
        CancellationToken cancellationToken
    )
    {
        uint generation = (await monitorConnection.GetMapAsync(cancellationToken)).GetNextCertGeneration(daemon.Name);
        using ClusterCa ca = ClusterCa.Open(config.TlsDirectory);
        ca.Issue(config.TlsDirectory, new Credential(EntityName.Parse(daemon.Name), generation), time);
    }

    private static Task CreateOsdAsync(
        MonitorConnection monitorConnection,
        DevDaemon osd,
        Guid uuid,
        CancellationToken cancellationToken
    ) =>
        monitorConnection.ExecuteCommandAsync(
            new Command
            {
                OsdCreate = new OsdCreate
                {
                    Uuid = ByteString.CopyFrom(uuid.ToByteArray(bigEndian: true)),
                    Id = int.Parse(osd.Id, CultureInfo.InvariantCulture),
                },
            },
            cancellationToken
        );

    private MonitorConnection Connect(CairnConfig config) => new(new CairnClientOptions(config) { Time = time });

    private static OsdId GetOsdId(DevDaemon osd) => new(int.Parse(osd.Id, CultureInfo.InvariantCulture));

    private async Task WaitForLeaderAsync(
        DevCluster cluster,
        IEnumerable<DevDaemon> started,
        MonitorConnection monitorConnection,
        CancellationToken cancellationToken
    )
    {
        int alive = cluster.Monitors.Count(m => m.IsAlive);
        await WaitUntilAsync(
            cluster,
            started,
            "the monitors to elect a leader",
            async deadline =>
            {
                if (
                    monitorConnection.Identity.IsExpired
                    && !await TryRenewCertificateAsync(monitorConnection, cancellationToken)
                )
                {
                    return false;
                }

                foreach (MonitorService.MonitorServiceClient monitor in monitorConnection.Clients)
                {
                    ProbeReply? reply = await TryProbeAsync(monitor, deadline, cancellationToken);
                    // Epoch 1 creates the cluster. Commands are rejected until then.
                    if (reply is { HasLeader: true, Epoch: > 0 })
                    {
                        return true;
                    }

                    // Count the members that the monitor knows of, not those in the cluster's directory: a promoted
                    // monitor needs no others.
                    if (reply?.Monitors is { Members.Count: > 0 } monMap && alive * 2 <= monMap.Members.Count)
                    {
                        throw new AdminException(
                            ErrorCode.MonitorUnreachable,
                            $"only {alive} of {monMap.Members.Count} monitors are running; a majority is required to elect a leader"
                        );
                    }
                }

                return false;
            },
            cancellationToken
        );
        notify?.Invoke("the monitors have elected a leader");
    }

    /// <returns>Null if the monitor is not running or not ready yet.</returns>
    private static async Task<ProbeReply?> TryProbeAsync(
        MonitorService.MonitorServiceClient monitor,
        DateTime deadline,
        CancellationToken cancellationToken
    )
    {
        try
        {
            return await monitor.ProbeAsync(
                new ProbeRequest(),
                deadline: deadline,
                cancellationToken: cancellationToken
            );
        }
        catch (RpcException e) when (e.StatusCode is StatusCode.Unavailable or StatusCode.Internal)
        {
            // Internal means that TLS failed, because the monitor's certificate has expired and has not been renewed
            // yet.
            return null;
        }
    }

    private static async Task<bool> TryRenewCertificateAsync(
        MonitorConnection monitorConnection,
        CancellationToken cancellationToken
    )
    {
        try
        {
            await monitorConnection.RenewCertificateAsync(cancellationToken);
            return true;
        }
        catch (AdminException e) when (e.Reason == ErrorCode.MonitorUnreachable)
        {
            return false;
        }
    }

    /// <param name="before">
    /// The latest epoch when the OSDs were started. An OSD that was just killed may still be up in that map.
    /// </param>
    private async Task WaitForOsdsAsync(
        DevCluster cluster,
        IReadOnlyCollection<DevDaemon> started,
        Epoch before,
        MonitorConnection monitorConnection,
        CancellationToken cancellationToken
    )
    {
        await WaitUntilAsync(
            cluster,
            started,
            $"{UnitFormatter.Pluralize(started.Count, "OSD")} to come up",
            async _ =>
            {
                OsdMap map = await monitorConnection.GetMapAsync(cancellationToken);
                return started.All(o => map.GetOsd(GetOsdId(o)) is { Up: true } osd && osd.UpFrom > before);
            },
            cancellationToken
        );
        notify?.Invoke(started.Count == 1 ? "1 OSD is up" : $"{started.Count} OSDs are up");
    }

    /// <param name="started">The wait fails if one of these daemons exits.</param>
    private async Task WaitUntilAsync(
        DevCluster cluster,
        IEnumerable<DevDaemon> started,
        string what,
        Func<DateTime, Task<bool>> isDone,
        CancellationToken cancellationToken
    )
    {
        DevDaemon[] awaited = [.. started.Select(d => cluster.GetDaemon(d.Name))];
        DateTime end = time.GetDeadline(StartTimeout);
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

            if (awaited.FirstOrDefault(d => !d.IsAlive && !DevLogReader.WasMonitorRemoved(cluster, d)) is { } dead)
            {
                throw new AdminException(
                    ErrorCode.ProgramFailed,
                    $"{dead.Name} exited while this command was waiting for {what}: {DevLogReader.ReadLastLine(cluster, dead)}"
                );
            }

            if (time.GetUtcNow().UtcDateTime > end)
            {
                throw new AdminException(
                    ErrorCode.TimedOut,
                    $"timed out after {UnitFormatter.FormatDuration(StartTimeout)} waiting for {what}; "
                        + $"see the logs in {Path.Combine(cluster.RootDirectory, "log")}"
                );
            }

            await Task.Delay(PollInterval, time, cancellationToken);
        }
    }
}
