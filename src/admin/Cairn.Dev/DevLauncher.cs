using System.Globalization;
using System.Net;
using Cairn.Admin;
using Cairn.Client;
using Cairn.Common;
using Cairn.Configuration;
using Cairn.Hosting.Certificates;
using Cairn.Hosting.Options;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Messaging;
using Cairn.Messaging.Wire;
using Cairn.Security;
using Google.Protobuf;
using Grpc.Core;

namespace Cairn.Dev;

/// <summary>
/// Creates the directories of a dev cluster and starts its daemons, in parallel where their dependencies allow.
/// </summary>
internal sealed class DevLauncher(Action<string>? notify, TimeProvider time)
{
    private static readonly TimeSpan PollInterval = TimeSpan.FromMilliseconds(50);
    private static readonly TimeSpan StartTimeout = TimeSpan.FromSeconds(60);

    /// <summary>
    /// Creates a cluster: first its configuration and certificates, then its monitors, and then its OSDs. Returns the
    /// cluster with its running processes, once all OSDs are up.
    /// </summary>
    public async Task<DevCluster> CreateClusterAsync(
        DevCluster cluster,
        IPAddress address,
        IReadOnlyList<KeyValuePair<string, string>> settings,
        CancellationToken cancellationToken
    )
    {
        DevConfigWriter.Write(cluster, address, settings);

        // Loading the file validates the settings before anything is started.
        CairnConfig config = KnownOptions.LoadConfig(cluster.ConfPath, "client.admin");
        IssueCertificates(cluster, config.TlsDirectory);
        cluster.Save();

        NotifyCreating(cluster);

        // The OSDs' data directories do not depend on the monitors, so they are created while the monitors start.
        Dictionary<DevDaemon, Guid> osdUuids = cluster.Osds.ToDictionary(o => o, _ => Guid.NewGuid());
        Task creatingOsdStores = CreateOsdStoresAsync(cluster, osdUuids, cancellationToken);

        await CreateMonitorStoresAsync(cluster, cancellationToken);
        cluster = StartDaemons(cluster, cluster.Monitors);
        await using MonitorConnection monitorConnection = Connect(config);
        await WaitForLeaderAsync(cluster, cluster.Monitors, monitorConnection, cancellationToken);

        // An OSD can start once it is in the OSD map and has its data directory.
        await AddOsdsToMapAsync(monitorConnection, osdUuids, cancellationToken);
        await creatingOsdStores;
        cluster = StartDaemons(cluster, cluster.Osds);
        await WaitForOsdsAsync(
            cluster,
            [.. cluster.Osds],
            epochAtStart: Epoch.None,
            monitorConnection,
            cancellationToken
        );
        return cluster;
    }

    private void NotifyCreating(DevCluster cluster)
    {
        string monitors = UnitFormatter.Pluralize(cluster.Monitors.Count(), "monitor");
        string osds = UnitFormatter.Pluralize(cluster.Osds.Count(), "OSD");
        notify?.Invoke($"creating {monitors} and {osds} in {cluster.RootDirectory}");
    }

    private static Task CreateMonitorStoresAsync(DevCluster cluster, CancellationToken cancellationToken) =>
        Task.WhenAll(
            cluster.Monitors.Select(m =>
                DaemonProcessRunner.MkfsAsync(cluster, m, ["--new-cluster"], cancellationToken)
            )
        );

    private static Task CreateOsdStoresAsync(
        DevCluster cluster,
        Dictionary<DevDaemon, Guid> osdUuids,
        CancellationToken cancellationToken
    ) => Task.WhenAll(osdUuids.Select(o => CreateOsdStoreAsync(cluster, osd: o.Key, uuid: o.Value, cancellationToken)));

    private static Task AddOsdsToMapAsync(
        MonitorConnection monitorConnection,
        Dictionary<DevDaemon, Guid> osdUuids,
        CancellationToken cancellationToken
    ) =>
        Task.WhenAll(
            osdUuids.Select(o => AddOsdToMapAsync(monitorConnection, osd: o.Key, uuid: o.Value, cancellationToken))
        );

    /// <summary>Adds one OSD to a running cluster.</summary>
    public async Task<DevCluster> AddOsdAsync(DevCluster cluster, CancellationToken cancellationToken)
    {
        int highestId = cluster.Osds.Select(GetOsdNumber).DefaultIfEmpty(-1).Max();
        DevDaemon osd = new() { Name = $"osd.{highestId + 1}" };
        CairnConfig config = KnownOptions.LoadConfig(cluster.ConfPath, "client.admin");
        Guid uuid = Guid.NewGuid();

        await using MonitorConnection monitorConnection = Connect(config);
        await IssueCertificateAsync(config, monitorConnection, osd, cancellationToken);
        await AddOsdToMapAsync(monitorConnection, osd, uuid, cancellationToken);
        await CreateOsdStoreAsync(cluster, osd, uuid, cancellationToken);

        // Write the section only once the OSD exists. Otherwise a retry would write it again, and a file with a
        // duplicate option is rejected.
        await File.AppendAllTextAsync(cluster.ConfPath, DevConfigWriter.FormatOsdSection(osd), cancellationToken);

        cluster = StartDaemons(cluster, [osd]);
        await WaitForOsdsAsync(cluster, [osd], epochAtStart: Epoch.None, monitorConnection, cancellationToken);
        return cluster;
    }

    /// <summary>Adds one monitor to a running cluster, and returns when it is in the quorum.</summary>
    public async Task<DevCluster> AddMonitorAsync(DevCluster cluster, CancellationToken cancellationToken)
    {
        DevDaemon monitor = new() { Name = GetNextMonitorName(cluster) };
        CairnConfig config = KnownOptions.LoadConfig(cluster.ConfPath, "client.admin");

        await using MonitorConnection monitorConnection = Connect(config);
        await IssueCertificateAsync(config, monitorConnection, monitor, cancellationToken);
        ArchiveOldDirectory(cluster.GetDataDirectory(monitor));
        await RegisterMonitorAsync(cluster, monitor, monitorConnection, cancellationToken);
        await DaemonProcessRunner.MkfsAsync(cluster, monitor, arguments: [], cancellationToken);

        cluster = StartDaemons(cluster, [monitor]);
        await WaitUntilAsync(
            cluster,
            started: [monitor],
            what: $"{monitor.Name} to join",
            isDone: _ => IsInQuorumAsync(monitor, monitorConnection, cancellationToken),
            cancellationToken
        );
        return cluster;
    }

    private static async Task<bool> IsInQuorumAsync(
        DevDaemon monitor,
        MonitorConnection monitorConnection,
        CancellationToken cancellationToken
    )
    {
        MonStatReply stat = await monitorConnection.GetMonStatAsync(cancellationToken);
        return stat.Monitors.Any(m => m.Name == monitor.Id && m.InQuorum);
    }

    /// <summary>Monitors are named with consecutive letters: mon.a, mon.b and so on.</summary>
    private static string GetNextMonitorName(DevCluster cluster)
    {
        char lastLetter = cluster.Monitors.Max(static m => m.Id[0]);
        char letter = (char)(lastLetter + 1);
        return $"mon.{letter}";
    }

    /// <summary>Adds a monitor to the configuration file, and then to the members of the cluster.</summary>
    private static async Task RegisterMonitorAsync(
        DevCluster cluster,
        DevDaemon monitor,
        MonitorConnection monitorConnection,
        CancellationToken cancellationToken
    )
    {
        (string address, string raftAddress) = DevConfigWriter.AddMonitor(cluster, monitor);
        MonAdd add = new()
        {
            Name = monitor.Id,
            Address = address,
            RaftAddress = raftAddress,
        };
        await monitorConnection.ExecuteCommandAsync(new Command { MonAdd = add }, cancellationToken);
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
        DevDaemon[] stopped = [.. daemons.Where(d => !d.IsAlive)];
        DevDaemon[] stoppedStorage = [.. stopped.Where(d => !d.IsService)];
        DevDaemon[] stoppedServices = [.. stopped.Where(d => d.IsService)];

        // The services are clients of the cluster, so the monitors and OSDs start first.
        cluster = await StartStorageAsync(cluster, stoppedStorage, cancellationToken);
        cluster = StartDaemons(cluster, stoppedServices);
        foreach (DevDaemon service in stoppedServices)
        {
            await WaitUntilListeningAsync(cluster, service, cancellationToken);
        }

        return cluster;
    }

    private Task WaitUntilListeningAsync(DevCluster cluster, DevDaemon service, CancellationToken cancellationToken) =>
        WaitUntilAsync(
            cluster,
            started: [service],
            what: $"cairn-{service.Name} to listen",
            isDone: _ => DevServices.IsListeningAsync(cluster, service.Name, cancellationToken),
            cancellationToken
        );

    /// <summary>Starts monitors and waits for a leader, and then starts OSDs and waits until they are up.</summary>
    private async Task<DevCluster> StartStorageAsync(
        DevCluster cluster,
        DevDaemon[] stopped,
        CancellationToken cancellationToken
    )
    {
        DevDaemon[] stoppedMonitors = [.. stopped.Where(d => d.IsMonitor)];
        DevDaemon[] stoppedOsds = [.. stopped.Where(d => !d.IsMonitor)];

        cluster = StartDaemons(cluster, stoppedMonitors);
        CairnConfig config = KnownOptions.LoadConfig(cluster.ConfPath, "client.admin");
        await using MonitorConnection monitorConnection = Connect(config);
        await WaitForLeaderAsync(cluster, stoppedMonitors, monitorConnection, cancellationToken);
        cluster = await PruneRemovedMonitorsAsync(cluster, monitorConnection, cancellationToken);
        if (stoppedOsds.Length == 0)
        {
            return cluster;
        }

        OsdMap map = await monitorConnection.GetMapAsync(cancellationToken);
        DevDaemon[] osds = SelectOsdsStillInCluster(stoppedOsds, map);
        cluster = StartDaemons(cluster, osds);
        await WaitForOsdsAsync(cluster, osds, epochAtStart: map.Epoch, monitorConnection, cancellationToken);
        return cluster;
    }

    /// <summary>Leaves out the OSDs that were removed from the cluster, because they cannot rejoin it.</summary>
    /// <exception cref="AdminException">All of them were removed.</exception>
    private static DevDaemon[] SelectOsdsStillInCluster(DevDaemon[] osds, OsdMap map)
    {
        DevDaemon[] members = [.. osds.Where(o => map.GetOsd(GetOsdId(o)) is not null)];
        if (members.Length == 0)
        {
            throw new AdminException(
                ErrorCode.OsdNotFound,
                $"cannot start {string.Join(", ", osds.Select(o => o.Name))}: no longer in the cluster; "
                    + "run 'cairn dev add-osd' to add a new OSD"
            );
        }

        return members;
    }

    /// <summary>Removes the monitors from dev.json that have exited and are no longer members of the cluster.</summary>
    private static async Task<DevCluster> PruneRemovedMonitorsAsync(
        DevCluster cluster,
        MonitorConnection monitorConnection,
        CancellationToken cancellationToken
    )
    {
        MonStatReply stat = await monitorConnection.GetMonStatAsync(cancellationToken);
        bool IsMember(DevDaemon monitor) => stat.Monitors.Any(m => m.Name == monitor.Id);
        bool IsRemovedMonitor(DevDaemon daemon) => daemon.IsMonitor && !daemon.IsAlive && !IsMember(daemon);

        return cluster.Update(current =>
            current with
            {
                Daemons = [.. current.Daemons.Where(d => !IsRemovedMonitor(d))],
            }
        );
    }

    /// <summary>Starts those of the given daemons that are not running.</summary>
    public static DevCluster StartIfStopped(DevCluster cluster, IEnumerable<DevDaemon> daemons) =>
        StartDaemons(cluster, daemons.Where(d => !d.IsAlive));

    /// <summary>Starts the daemons without waiting for them, and records their processes in dev.json.</summary>
    private static DevCluster StartDaemons(DevCluster cluster, IEnumerable<DevDaemon> daemons) =>
        cluster.Update(current => current.WithDaemons(StartUnlessRunning(current, daemons)));

    /// <summary>Starts the daemons, except for those that another command has started in the meantime.</summary>
    private static List<DevDaemon> StartUnlessRunning(DevCluster cluster, IEnumerable<DevDaemon> daemons)
    {
        List<DevDaemon> started = [];
        foreach (DevDaemon daemon in daemons)
        {
            bool isRunning = cluster.Daemons.Any(recorded => recorded.Name == daemon.Name && recorded.IsAlive);
            if (!isRunning)
            {
                started.Add(DaemonProcessRunner.Start(cluster, daemon));
            }
        }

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
        OsdMap map = await monitorConnection.GetMapAsync(cancellationToken);
        uint generation = map.GetNextCertGeneration(daemon.Name);

        using ClusterCa ca = ClusterCa.Open(config.TlsDirectory);
        Credential holder = new(EntityName.Parse(daemon.Name), generation);
        ca.Issue(config.TlsDirectory, holder, time);
    }

    private static Task CreateOsdStoreAsync(
        DevCluster cluster,
        DevDaemon osd,
        Guid uuid,
        CancellationToken cancellationToken
    ) => DaemonProcessRunner.MkfsAsync(cluster, osd, ["--uuid", uuid.ToString()], cancellationToken);

    /// <summary>Adds an OSD to the OSD map.</summary>
    private static Task AddOsdToMapAsync(
        MonitorConnection monitorConnection,
        DevDaemon osd,
        Guid uuid,
        CancellationToken cancellationToken
    )
    {
        OsdCreate create = new()
        {
            Uuid = ByteString.CopyFrom(uuid.ToByteArray(bigEndian: true)),
            Id = GetOsdNumber(osd),
        };
        return monitorConnection.ExecuteCommandAsync(new Command { OsdCreate = create }, cancellationToken);
    }

    private MonitorConnection Connect(CairnConfig config) => new(new CairnClientOptions(config) { Time = time });

    private static int GetOsdNumber(DevDaemon osd) => int.Parse(osd.Id, CultureInfo.InvariantCulture);

    private static OsdId GetOsdId(DevDaemon osd) => new(GetOsdNumber(osd));

    private async Task WaitForLeaderAsync(
        DevCluster cluster,
        IEnumerable<DevDaemon> started,
        MonitorConnection monitorConnection,
        CancellationToken cancellationToken
    )
    {
        int runningMonitors = cluster.Monitors.Count(m => m.IsAlive);
        await WaitUntilAsync(
            cluster,
            started,
            "the monitors to elect a leader",
            deadline => HasLeaderAsync(monitorConnection, runningMonitors, deadline, cancellationToken),
            cancellationToken
        );
        notify?.Invoke("the monitors have elected a leader");
    }

    /// <summary>
    /// Probes the monitors, and returns whether they have a leader that accepts commands. This client's certificate is
    /// renewed first if it has expired.
    /// </summary>
    /// <exception cref="AdminException">Too few monitors are running to elect one.</exception>
    private static async Task<bool> HasLeaderAsync(
        MonitorConnection monitorConnection,
        int runningMonitors,
        DateTime deadline,
        CancellationToken cancellationToken
    )
    {
        if (monitorConnection.Identity.IsExpired)
        {
            bool isRenewed = await TryRenewCertificateAsync(monitorConnection, cancellationToken);
            if (!isRenewed)
            {
                return false;
            }
        }

        foreach (MonitorService.MonitorServiceClient monitor in monitorConnection.Clients)
        {
            ProbeReply? reply = await TryProbeAsync(monitor, deadline, cancellationToken);
            if (reply is null)
            {
                continue;
            }

            // Epoch 1 creates the cluster. Commands are rejected until then.
            if (reply.HasLeader && reply.Epoch > 0)
            {
                return true;
            }

            // Waiting is pointless if too few monitors are running. The monitor's own member list determines how many
            // are needed, because it can differ from the daemons that the dev cluster has recorded.
            ThrowIfNoMajority(runningMonitors, members: reply.Monitors?.Members.Count ?? 0);
        }

        return false;
    }

    /// <param name="members">The number of monitors in the cluster, or 0 if it is not known.</param>
    private static void ThrowIfNoMajority(int runningMonitors, int members)
    {
        bool hasMajority = runningMonitors * 2 > members;
        if (members > 0 && !hasMajority)
        {
            throw new AdminException(
                ErrorCode.MonitorUnreachable,
                $"only {runningMonitors} of {members} monitors are running; "
                    + "a majority is required to elect a leader"
            );
        }
    }

    /// <summary>Asks one monitor for its state.</summary>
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

    /// <returns>False if no monitor is reachable yet.</returns>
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

    /// <summary>Waits until the OSDs that were started are up in the OSD map.</summary>
    /// <param name="epochAtStart">
    /// The latest epoch when the OSDs were started. An OSD that was just killed may still be up in that map.
    /// </param>
    private async Task WaitForOsdsAsync(
        DevCluster cluster,
        IReadOnlyCollection<DevDaemon> started,
        Epoch epochAtStart,
        MonitorConnection monitorConnection,
        CancellationToken cancellationToken
    )
    {
        string what = $"{UnitFormatter.Pluralize(started.Count, "OSD")} to come up";
        await WaitUntilAsync(cluster, started, what, _ => AreAllUpAsync(), cancellationToken);
        notify?.Invoke(started.Count == 1 ? "1 OSD is up" : $"{started.Count} OSDs are up");

        async Task<bool> AreAllUpAsync()
        {
            OsdMap map = await monitorConnection.GetMapAsync(cancellationToken);
            return started.All(o => map.GetOsd(GetOsdId(o)) is { Up: true } osd && osd.UpFrom > epochAtStart);
        }
    }

    /// <summary>Polls a condition until it holds, for at most <see cref="StartTimeout"/>.</summary>
    /// <param name="started">The wait fails if one of these daemons exits.</param>
    /// <param name="what">Completes "waiting for" in error messages.</param>
    /// <param name="isDone">Checks the condition, given the deadline of the wait.</param>
    private async Task WaitUntilAsync(
        DevCluster cluster,
        IEnumerable<DevDaemon> started,
        string what,
        Func<DateTime, Task<bool>> isDone,
        CancellationToken cancellationToken
    )
    {
        // The cluster's records of the daemons have the IDs of their current processes.
        DevDaemon[] awaited = [.. started.Select(d => cluster.GetDaemon(d.Name))];
        DateTime deadline = time.GetDeadline(StartTimeout);
        while (true)
        {
            bool done = await CheckConditionAsync(isDone, deadline);
            if (done)
            {
                return;
            }

            ThrowIfAnyHasExited(cluster, awaited, what);

            if (time.GetUtcNow().UtcDateTime > deadline)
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

    /// <summary>Checks a condition once. It counts as false if the daemon that it asks is not listening yet.</summary>
    private static async Task<bool> CheckConditionAsync(Func<DateTime, Task<bool>> isDone, DateTime deadline)
    {
        try
        {
            return await isDone(deadline);
        }
        catch (RpcException e) when (e.StatusCode is StatusCode.Unavailable or StatusCode.DeadlineExceeded)
        {
            return false;
        }
    }

    /// <summary>
    /// Fails a wait if a daemon has exited, unless it is a monitor that exited because it was removed from the cluster.
    /// </summary>
    private static void ThrowIfAnyHasExited(DevCluster cluster, DevDaemon[] daemons, string what)
    {
        DevDaemon? dead = daemons.FirstOrDefault(d => !d.IsAlive && !DevLogReader.WasMonitorRemoved(cluster, d));
        if (dead is not null)
        {
            string lastLine = DevLogReader.ReadLastLine(cluster, dead);
            throw new AdminException(
                ErrorCode.ProgramFailed,
                $"{dead.Name} exited while this command was waiting for {what}: {lastLine}"
            );
        }
    }
}
