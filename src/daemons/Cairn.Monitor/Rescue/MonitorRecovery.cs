using Cairn.Common;
using Cairn.Configuration;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Maps.History;
using Cairn.Messaging;
using Cairn.Messaging.ControlPlane;
using Cairn.Messaging.Wire;
using Cairn.Monitor.Hosting;
using Cairn.Monitor.Raft;
using Cairn.Monitor.State;
using Cairn.Monitor.State.Rescue;
using Cairn.Monitor.State.Secrets;
using Cairn.Security;
using Google.Protobuf;
using Grpc.Core;
using Grpc.Net.Client;

namespace Cairn.Monitor.Rescue;

/// <summary>Creates the data directory of a monitor that replaces all others. None of them may be running.</summary>
internal sealed class MonitorRecovery(CairnConfig config, RecoverySources sources, TimeProvider time, TextWriter output)
{
    private static readonly TimeSpan ProbeTimeout = TimeSpan.FromSeconds(2);

    private readonly MonitorSettings _settings = MonitorSettings.From(config);
    private readonly string _dataDirectory = Path.TrimEndingDirectorySeparator(
        Path.GetFullPath(config.GetText("mon_data"))
    );

    /// <summary>Recreates a monitor from what remains of a state that no monitor has any longer.</summary>
    /// <param name="saved">
    /// The remaining state, with sealed secrets, or <see cref="MonitorState.Empty"/> if there is none.
    /// </param>
    public async Task RestoreAsync(MonitorState saved, CancellationToken cancellationToken)
    {
        RequireSameCluster(saved);
        using DataDirectoryLock? directoryLock = LockDirectory();
        OfflineMonitorStore existing = directoryLock is null
            ? OfflineMonitorStore.Empty
            : await OfflineMonitorStore.ReadAsync(_dataDirectory, cancellationToken);
        if (existing.State.Map is { } map)
        {
            throw new MonitorStartupException(
                ErrorCode.StoreExists,
                $"mon.{_settings.Name} still has its data: {_dataDirectory} contains map epoch {map.Epoch}; "
                    + $"run 'cairn-mon promote --id {_settings.Name}' to make it the only monitor"
            );
        }

        MonitorRecoveryPlan plan = await CreatePlanAsync(UnsealSecrets(saved), cancellationToken);
        RequireRecoveryKey(plan.Map);
        RequireClientSecrets(plan);
        using DataDirectoryLock? newLock = directoryLock is null ? CreateAndLockDirectory() : null;
        await WriteStateAsync(existing, plan, cancellationToken);
    }

    /// <summary>Makes a monitor that still has its data directory the only monitor.</summary>
    public async Task PromoteAsync(bool isConfirmed, CancellationToken cancellationToken)
    {
        using DataDirectoryLock directoryLock = LockDirectory()
            ?? throw new MonitorStartupException(
                ErrorCode.StoreNotFound,
                $"{_dataDirectory} does not exist; use 'cairn-mon restore' or 'cairn-mon rebuild' to create it"
            );
        OfflineMonitorStore existing = await OfflineMonitorStore.ReadAsync(_dataDirectory, cancellationToken);
        if (existing.State.Map is null)
        {
            throw new MonitorStartupException(
                ErrorCode.StoreNotFound,
                $"{_dataDirectory} contains no map; run 'cairn-mon rebuild --id {_settings.Name}' to rebuild it from the OSDs"
            );
        }

        MonitorRecoveryPlan plan = await CreatePlanAsync(existing.State, cancellationToken);
        if (existing.State.Secrets.GetOsdsWithOldKeys(plan.Map).Any())
        {
            RequireRecoveryKey(plan.Map); // This monitor has missed the creation or rotation of a disk key.
        }

        RequireClientSecrets(plan);
        if (!isConfirmed)
        {
            throw new MonitorStartupException(
                ErrorCode.ConfirmationRequired,
                $"this would make mon.{_settings.Name} the only monitor, starting from map epoch {plan.Map.Epoch}. "
                    + "Acknowledged changes that "
                    + "reached neither this monitor nor any OSD would be lost, and the other monitors could not rejoin with their current "
                    + "data. Nothing was changed; pass --yes-i-really-mean-it to proceed"
            );
        }

        await WriteStateAsync(existing, plan, cancellationToken);
    }

    private void RequireRecoveryKey(OsdMap map)
    {
        if (
            map.Encryption.EncryptedOsds.Count is > 0 and var count
            && !sources.RecoveryKeys.Any(k => k.PublicKey == map.Encryption.RecoveryKey)
        )
        {
            ReportMissingKey(
                $"without the cluster's current recovery key ({RecoveryKey.GetFingerprint(map.Encryption.RecoveryKey)}), "
                    + $"{count} encrypted OSD(s) may be unable to unlock their disks"
            );
        }
    }

    private void RequireClientSecrets(MonitorRecoveryPlan plan)
    {
        if (plan.ClientsWithLostSecrets is { Length: > 0 } clients)
        {
            ReportLostSecrets(
                ErrorCode.ConfirmationRequired,
                $"secrets that {string.Join(", ", clients.Take(10))}{(clients.Length > 10 ? " and others" : "")} stored are lost",
                $"use 'cairn-mon restore' with a backup of map epoch {plan.Map.Encryption.SecretUpdates.Values.Max()} or later"
            );
        }
    }

    private MonitorState UnsealSecrets(MonitorState saved)
    {
        RecoveryKey? key = sources.RecoveryKeys.FirstOrDefault(key =>
            key.PublicKey == saved.Map?.Encryption.RecoveryKey
        );
        Secret?[] secrets = [.. saved.Secrets.All.Select(secret => key?.TryUnseal(secret.Value))];
        if (secrets.Count(static secret => secret is null) is > 0 and var lost)
        {
            ReportMissingKey(
                $"without the backup's recovery key ({RecoveryKey.GetFingerprint(saved.Map!.Encryption.RecoveryKey)}), "
                    + $"its {lost} secret(s) are lost"
            );
        }

        return saved with
        {
            Secrets = SecretStore.Create(secrets.OfType<Secret>()),
        };
    }

    private void ReportMissingKey(string problem) =>
        ReportLostSecrets(
            sources.RecoveryKeys.Length == 0 ? ErrorCode.RecoveryKeyRequired : ErrorCode.WrongKey,
            problem,
            "pass that key with --recovery-key FILE"
        );

    private void ReportLostSecrets(ErrorCode code, string problem, string advice) =>
        output.WriteLine(
            sources.AllowLostSecrets
                ? problem
                : throw new MonitorStartupException(
                    code,
                    $"{problem}. Nothing was changed; {advice}, or else pass --allow-lost-secrets"
                )
        );

    private DataDirectoryLock? LockDirectory()
    {
        if (!Directory.Exists(_dataDirectory))
        {
            return null;
        }

        if (Directory.EnumerateFileSystemEntries(_dataDirectory).Any())
        {
            // Never touch a directory that does not belong to this monitor.
            MonitorDirectory.ValidateIdentity(_dataDirectory, _settings.Fsid, _settings.Name);
        }

        return DataDirectoryLock.Acquire(_dataDirectory);
    }

    /// <summary>The directory is created only now, so that a refused command leaves nothing behind.</summary>
    private DataDirectoryLock CreateAndLockDirectory()
    {
        DataDirectoryLock created = DataDirectoryLock.Acquire(Directory.CreateDirectory(_dataDirectory).FullName);
        if (DataDirectoryReplacer.GetEntries(_dataDirectory).Any())
        {
            created.Dispose();
            throw new DataDirectoryInUseException($"another process has just created {_dataDirectory}");
        }

        return created;
    }

    private void RequireSameCluster(MonitorState saved)
    {
        if (saved.Map is { } map && map.Fsid != _settings.Fsid)
        {
            throw new MonitorStartupException(
                ErrorCode.WrongCluster,
                $"the backup belongs to cluster {map.Fsid}, but the configuration specifies cluster {_settings.Fsid}"
            );
        }
    }

    private async Task<MonitorRecoveryPlan> CreatePlanAsync(MonitorState saved, CancellationToken cancellationToken)
    {
        using EntityIdentity identity = EntityIdentity.Load(
            config.TlsDirectory,
            EntityName.Monitor(_settings.Name),
            _settings.DataDirectory,
            time
        );
        LatestMapFinder mapFinder = new(config, identity, sources.Skipped);
        if (!sources.AllowWithoutOsds)
        {
            foreach (string file in sources.Files)
            {
                mapFinder.AddMaps(file, await File.ReadAllBytesAsync(file, cancellationToken));
            }

            await mapFinder.QueryOsdsAsync(sources.Osds.Select(static o => (o, ParseAddress(o))), cancellationToken);
            await mapFinder.QueryLocalOsdsAsync(sources.RecoveryKeys, cancellationToken);
            OsdMap? newestOsdMap = mapFinder.Newest?.Newest;
            await mapFinder.QueryOsdsInMapAsync(
                newestOsdMap is null || newestOsdMap.Epoch < saved.Epoch ? saved.Map : newestOsdMap,
                cancellationToken
            );
        }

        mapFinder.Failures.ForEach(output.WriteLine);
        if (mapFinder.Newest is null && !(sources.AllowWithoutOsds && saved.Map is not null))
        {
            throw new MonitorStartupException(ErrorCode.NotFound, FormatNoMapError(saved.Map));
        }

        MonitorRecoveryPlan plan = ChoosePlan(saved, mapFinder);
        await RequireOtherMonitorsStoppedAsync(identity, plan.Map, cancellationToken);
        PrintSearchResults(plan, mapFinder);
        return plan;
    }

    private static HostPort ParseAddress(string osd) =>
        HostPort.TryParse(osd, out HostPort address)
            ? address
            : throw new MonitorStartupException(
                ErrorCode.InvalidArgument,
                $"invalid --osd value '{osd}': expected HOST:PORT"
            );

    private static MonitorRecoveryPlan ChoosePlan(MonitorState saved, LatestMapFinder mapFinder)
    {
        try
        {
            return MonitorRecoveryPlan.Create(saved, mapFinder.Newest, mapFinder.Found)!;
        }
        catch (DivergentMapException e)
        {
            throw new MonitorStartupException(
                ErrorCode.HistoryDiverged,
                $"the OSDs have divergent map histories: {e.Message}. Decide which OSDs have the correct data and exclude the others with "
                    + "--skip; the excluded OSDs must be recreated"
            );
        }
    }

    private static string FormatNoMapError(OsdMap? saved) =>
        "cannot determine the latest map because no OSD was found. Start some OSDs, specify one with --osd HOST:PORT, "
        + "or export the maps of a stopped OSD with 'cairn-osd store get-osdmap' and pass them with --map FILE"
        + (
            saved is null
                ? ""
                : $". To continue from map epoch {saved.Epoch} ({Timestamp.FormatUtc(saved.ModifiedUnixMs)}) anyway, "
                    + "pass --without-osds; later changes will be lost, and OSDs that have seen them will reject this monitor"
        );

    /// <summary>
    /// Checks that no other monitor is running. Otherwise the cluster would split in two, each half with some of the
    /// OSDs.
    /// </summary>
    private async Task RequireOtherMonitorsStoppedAsync(
        EntityIdentity identity,
        OsdMap map,
        CancellationToken cancellationToken
    )
    {
        IEnumerable<MonitorPeer> members = map.Monitors.Members.Select(MonitorPeer.From).Concat(_settings.Members);
        foreach (MonitorPeer member in members.DistinctBy(static m => m.Address).Where(m => m.Name != _settings.Name))
        {
            using GrpcChannel channel = GrpcChannelFactory.Create(
                member.Address,
                identity,
                EntityType.Monitor,
                ProbeTimeout
            );
            try
            {
                ProbeReply reply = await new MonitorService.MonitorServiceClient(channel).ProbeAsync(
                    new ProbeRequest(),
                    deadline: time.GetDeadline(ProbeTimeout),
                    cancellationToken: cancellationToken
                );
                if (reply.Epoch > 0)
                {
                    throw new MonitorStartupException(
                        ErrorCode.MonitorRunning,
                        $"mon.{member.Name} is running at {member.Address} with map e{reply.Epoch}; "
                            + (
                                reply.HasLeader
                                    ? "the cluster still has a working quorum"
                                    : "stop that monitor first, or promote it instead"
                            )
                    );
                }
            }
            catch (RpcException) when (!cancellationToken.IsCancellationRequested)
            {
                // That monitor does not respond, as required.
            }
        }
    }

    private void PrintSearchResults(MonitorRecoveryPlan plan, LatestMapFinder mapFinder)
    {
        foreach ((string where, MapVersion map) in mapFinder.Found)
        {
            output.WriteLine($"{where} has map epoch {map.Epoch}");
        }

        if (mapFinder.GetUnreachableOsds(plan.Map).ToArray() is { Length: > 0 } missing)
        {
            output.WriteLine(
                $"no response from {string.Join(", ", missing)}; any OSD with a map newer than epoch {plan.Map.Epoch} will stay down, "
                    + "and 'cairn health' will report it"
            );
        }

        if (plan.IsDivergent)
        {
            output.WriteLine(
                "the OSDs' maps have diverged from the saved monitor state; using the OSDs' map, "
                    + "and keeping the saved configuration options and health mutes"
            );
        }

        if (plan.IsClockLost)
        {
            output.WriteLine(
                "the cluster's clock is lost, so volumes that are in the trash now are purged about 30 days late"
            );
            foreach (string client in plan.Map.Blocklist.Keys)
            {
                output.WriteLine(
                    $"the blocklist entry for {client} lasts about 30 days longer; to end it, run 'cairn osd blocklist rm {client}'"
                );
            }
        }
    }

    private async Task WriteStateAsync(
        OfflineMonitorStore existing,
        MonitorRecoveryPlan plan,
        CancellationToken cancellationToken
    )
    {
        MonitorState state = plan.BuildState(
            _settings.Self.ToEntry(),
            sources.RecoveryKeys.Select(static key => ByteString.CopyFromUtf8(key.ToPem()))
        );
        string? old = await existing.ReplaceAsync(
            _dataDirectory,
            state,
            _settings.Name,
            time.GetUtcNow(),
            cancellationToken
        );
        DaemonFileOwnership.ChownToParentOwner(_dataDirectory);
        output.WriteLine(
            $"mon.{_settings.Name} is now the only monitor, continuing from map epoch {plan.Map.Epoch}; start it now"
                + (old is null ? "" : $" (its previous data is in {old})")
                + ". Do not start the other monitors with their old data; remove it and run 'cairn host add HOST --monitor'"
        );
    }
}
