using Cairn.Common;
using Cairn.Configuration;
using Cairn.Maps;
using Cairn.Maps.Auth;
using Cairn.Maps.Commands;
using Cairn.Maps.History;
using Cairn.Monitor.Hosting;
using Cairn.Monitor.Raft;
using Cairn.Monitor.State;
using Cairn.Monitor.State.Rescue;
using Cairn.Monitor.State.Secrets;
using Cairn.Security;
using Google.Protobuf;

namespace Cairn.Monitor.Rescue;

/// <summary>Creates the data directory of a monitor that replaces all others. None of them may be running.</summary>
/// <remarks>
/// A recovery combines a saved state with the newest map that any OSD has. All checks run before the monitor's state is
/// written, so a refused command does not change it. The new state is built in a scratch directory, and
/// <see cref="DataDirectoryReplacer"/> moves it into place once it is complete.
/// </remarks>
internal sealed class MonitorRecovery(CairnConfig config, RecoverySources sources, TimeProvider time, TextWriter output)
{
    private const int MaxListedClients = 10;

    private static readonly TimeSpan ProbeTimeout = TimeSpan.FromSeconds(2);

    private readonly MonitorSettings _settings = MonitorSettings.From(config);
    private readonly string _dataDirectory = Path.TrimEndingDirectorySeparator(
        Path.GetFullPath(config.GetText("mon_data"))
    );

    /// <summary>
    /// Recreates a monitor after all monitors have been lost, from the OSDs' maps and a backup if there is one.
    /// </summary>
    /// <param name="saved">
    /// The remaining state, with sealed secrets, or <see cref="MonitorState.Empty"/> if there is none.
    /// </param>
    public async Task RestoreAsync(MonitorState saved, CancellationToken cancellationToken)
    {
        RequireSameCluster(saved);

        // A data directory may exist, but it must not contain a map. It is locked here if it exists, and otherwise when
        // it is created below.
        using DataDirectoryLock? existingDirectoryLock = LockDirectoryIfExists();
        OfflineMonitorStore existing = OfflineMonitorStore.Empty;
        if (existingDirectoryLock is not null)
        {
            existing = await OfflineMonitorStore.ReadAsync(_dataDirectory, cancellationToken);
        }

        RequireNoMap(existing);

        MonitorState unsealed = UnsealSecrets(saved);
        MonitorRecoveryPlan plan = await CreatePlanAsync(unsealed, cancellationToken);
        RequireRecoveryKey(plan.Map);
        RequireClientSecrets(plan);

        // A missing directory is created only after all checks, so that a refused command leaves nothing behind.
        using DataDirectoryLock? newDirectoryLock = existingDirectoryLock is null ? CreateAndLockDirectory() : null;
        await WriteStateAsync(existing, plan, cancellationToken);
    }

    /// <summary>Refuses to recreate a monitor whose data directory still contains a map.</summary>
    private void RequireNoMap(OfflineMonitorStore existing)
    {
        OsdMap? map = existing.State.Map;
        if (map is not null)
        {
            throw new MonitorStartupException(
                ErrorCode.StoreExists,
                $"mon.{_settings.Name} still has its data: {_dataDirectory} contains map epoch {map.Epoch}; "
                    + $"run 'cairn-mon promote --id {_settings.Name}' to make it the only monitor"
            );
        }
    }

    /// <summary>Makes a monitor that still has its data directory the only monitor.</summary>
    /// <param name="isConfirmed">
    /// Whether the administrator has accepted that changes may be lost. If not, the checks run and nothing is changed.
    /// </param>
    public async Task PromoteAsync(bool isConfirmed, CancellationToken cancellationToken)
    {
        using DataDirectoryLock? directoryLock = LockDirectoryIfExists();
        if (directoryLock is null)
        {
            throw new MonitorStartupException(
                ErrorCode.StoreNotFound,
                $"{_dataDirectory} does not exist; use 'cairn-mon restore' or 'cairn-mon rebuild' to create it"
            );
        }

        OfflineMonitorStore existing = await OfflineMonitorStore.ReadAsync(_dataDirectory, cancellationToken);
        if (existing.State.Map is null)
        {
            throw new MonitorStartupException(
                ErrorCode.StoreNotFound,
                $"{_dataDirectory} contains no map; "
                    + $"run 'cairn-mon rebuild --id {_settings.Name}' to rebuild it from the OSDs"
            );
        }

        MonitorRecoveryPlan plan = await CreatePlanAsync(existing.State, cancellationToken);
        if (existing.State.Secrets.GetOsdsWithOldKeys(plan.Map).Any())
        {
            // This monitor has missed the creation or rotation of an OSD's disk encryption key, so that OSD may need
            // the cluster's recovery key to unlock its disk.
            RequireRecoveryKey(plan.Map);
        }

        // This throws if clients have stored secrets that this monitor lacks, unless their loss has been allowed.
        RequireClientSecrets(plan);
        if (!isConfirmed)
        {
            throw new MonitorStartupException(
                ErrorCode.ConfirmationRequired,
                $"this would make mon.{_settings.Name} the only monitor, starting from map epoch {plan.Map.Epoch}. "
                    + "Acknowledged changes that reached neither this monitor nor any OSD would be lost, "
                    + "and the other monitors could not rejoin with their current data. "
                    + "Nothing was changed; pass --yes-i-really-mean-it to proceed"
            );
        }

        await WriteStateAsync(existing, plan, cancellationToken);
    }

    /// <summary>Requires the map's recovery key if any OSD is encrypted, unless lost secrets are allowed.</summary>
    private void RequireRecoveryKey(OsdMap map)
    {
        int encryptedOsds = map.Encryption.EncryptedOsds.Count;
        if (encryptedOsds == 0 || FindRecoveryKey(map) is not null)
        {
            return;
        }

        string fingerprint = RecoveryKey.GetFingerprint(map.Encryption.RecoveryKey);
        ReportMissingKey(
            $"without the cluster's current recovery key ({fingerprint}), "
                + $"{encryptedOsds} encrypted OSD(s) may be unable to unlock their disks"
        );
    }

    /// <summary>
    /// Requires that no client's secrets are newer than the saved state, unless lost secrets are allowed.
    /// </summary>
    private void RequireClientSecrets(MonitorRecoveryPlan plan)
    {
        string[] clients = plan.ClientsWithLostSecrets;
        if (clients.Length == 0)
        {
            return;
        }

        string names = string.Join(", ", clients.Take(MaxListedClients));
        if (clients.Length > MaxListedClients)
        {
            names += " and others";
        }

        // ReportLostSecrets throws, unless --allow-lost-secrets was given. In that case it only prints the problem.
        uint lastUpdateEpoch = plan.Map.Encryption.SecretUpdates.Values.Max();
        ReportLostSecrets(
            ErrorCode.ConfirmationRequired,
            $"secrets that {names} stored are lost{DescribeLostServiceSecrets(clients)}",
            $"use 'cairn-mon restore' with a complete backup of map epoch {lastUpdateEpoch} or later"
        );
    }

    /// <summary>Returns a clause that names what the lost service keys protect, or nothing if none is lost.</summary>
    private static string DescribeLostServiceSecrets(string[] owners)
    {
        string[] secrets = [.. ServiceKeyOwner.All.Where(o => owners.Contains(o.Name)).Select(static o => o.Secrets)];
        return secrets.Length == 0 ? "" : $", so {string.Join(" and ", secrets)} must be entered again";
    }

    /// <summary>Returns the state with its secrets unsealed, and without those that cannot be unsealed.</summary>
    private MonitorState UnsealSecrets(MonitorState saved)
    {
        if (saved.Map is null || !BackupFile.SealsSecrets(saved.Map))
        {
            return saved;
        }

        RecoveryKey? key = FindRecoveryKey(saved.Map);
        Secret?[] secrets = [.. saved.Secrets.All.Select(secret => key?.TryUnseal(secret.Value))];

        int lost = secrets.Count(static secret => secret is null);
        if (lost > 0)
        {
            string fingerprint = RecoveryKey.GetFingerprint(saved.Map.Encryption.RecoveryKey);
            ReportMissingKey($"without the backup's recovery key ({fingerprint}), its {lost} secret(s) are lost");
        }

        SecretStore unsealed = SecretStore.Create(secrets.OfType<Secret>());
        return saved with { Secrets = unsealed };
    }

    /// <summary>Returns the map's recovery key, or null if the administrator has not passed it.</summary>
    private RecoveryKey? FindRecoveryKey(OsdMap? map) =>
        sources.RecoveryKeys.FirstOrDefault(key => key.PublicKey == map?.Encryption.RecoveryKey);

    private void ReportMissingKey(string problem)
    {
        ErrorCode code = sources.RecoveryKeys.Length == 0 ? ErrorCode.RecoveryKeyRequired : ErrorCode.WrongKey;
        ReportLostSecrets(code, problem, "pass that key with --recovery-key FILE");
    }

    /// <summary>Prints the problem if the administrator has allowed lost secrets, and otherwise throws.</summary>
    private void ReportLostSecrets(ErrorCode code, string problem, string advice)
    {
        if (!sources.AllowLostSecrets)
        {
            throw new MonitorStartupException(
                code,
                $"{problem}. Nothing was changed; {advice}, or else pass --allow-lost-secrets"
            );
        }

        output.WriteLine(problem);
    }

    /// <returns>The lock, or null if the data directory does not exist.</returns>
    private DataDirectoryLock? LockDirectoryIfExists()
    {
        if (!Directory.Exists(_dataDirectory))
        {
            return null;
        }

        if (Directory.EnumerateFileSystemEntries(_dataDirectory).Any())
        {
            // A recovery must not touch a directory that does not belong to this monitor.
            MonitorDirectory.ValidateIdentity(_dataDirectory, _settings.Fsid, _settings.Name);
        }

        return DataDirectoryLock.Acquire(_dataDirectory);
    }

    /// <summary>
    /// Creates the data directory. This is done after all checks, so that a refused command leaves nothing behind.
    /// </summary>
    private DataDirectoryLock CreateAndLockDirectory()
    {
        DirectoryInfo directory = Directory.CreateDirectory(_dataDirectory);
        DataDirectoryLock created = DataDirectoryLock.Acquire(directory.FullName);
        if (DataDirectoryReplacer.GetEntries(_dataDirectory).Any())
        {
            created.Dispose();
            throw new DataDirectoryInUseException($"another process has just created {_dataDirectory}");
        }

        return created;
    }

    private void RequireSameCluster(MonitorState saved)
    {
        OsdMap? map = saved.Map;
        if (map is not null && map.Fsid != _settings.Fsid)
        {
            throw new MonitorStartupException(
                ErrorCode.WrongCluster,
                $"the backup belongs to cluster {map.Fsid}, but the configuration specifies cluster {_settings.Fsid}"
            );
        }
    }

    /// <summary>
    /// Searches the OSDs for the newest map, plans the recovery from that map and the saved state, and prints what was
    /// found. It fails if there is no map to continue from, or if another monitor is running.
    /// </summary>
    private async Task<MonitorRecoveryPlan> CreatePlanAsync(MonitorState saved, CancellationToken cancellationToken)
    {
        using EntityIdentity identity = EntityIdentity.Load(
            config.TlsDirectory,
            EntityName.Monitor(_settings.Name),
            _settings.DataDirectory,
            time
        );

        // The search stores its results in mapFinder. With AllowWithoutOsds, there is no search, and the saved map is
        // used instead.
        LatestMapFinder mapFinder = new(config, identity, sources.Skipped);
        if (!sources.AllowWithoutOsds)
        {
            await SearchForMapsAsync(mapFinder, saved, cancellationToken);
        }

        foreach (string failure in mapFinder.Failures)
        {
            output.WriteLine(failure);
        }

        bool canUseSavedMap = sources.AllowWithoutOsds && saved.Map is not null;
        if (!mapFinder.Witnesses.Names.Any() && !canUseSavedMap)
        {
            throw new MonitorStartupException(ErrorCode.NotFound, FormatNoMapError(saved.Map));
        }

        foreach ((string where, MapVersion map) in mapFinder.Witnesses.Versions)
        {
            output.WriteLine($"{where} has map epoch {map.Epoch}");
        }

        foreach (string name in sources.Trusted.Except(mapFinder.Witnesses.Names))
        {
            output.WriteLine($"--trust {name} has no effect, because no source of that name was reached");
        }

        RecoveredMapChecker checker = new(saved, mapFinder.Witnesses);
        RequireValidKeys(checker);

        MonitorRecoveryPlan plan = ChoosePlan(checker);
        await RequireOtherMonitorsStoppedAsync(identity, plan.Map, cancellationToken);
        PrintWarnings(plan, mapFinder);
        return plan;
    }

    /// <summary>Refuses to continue while an OSD answers with a key that is revoked according to any source.</summary>
    private static void RequireValidKeys(RecoveredMapChecker checker)
    {
        List<string> revoked = checker.FindRevokedKeys();
        if (revoked.Count == 0)
        {
            return;
        }

        throw new MonitorStartupException(
            ErrorCode.CertificateRejected,
            $"{string.Join("; ", revoked)}. Nothing was changed; pass --skip for each OSD whose key you have revoked, "
                + "and for each OSD that claims a revocation that you have not made"
        );
    }

    /// <summary>
    /// Searches the files and OSDs from the command line, then this host's OSDs, and finally all OSDs in the saved map
    /// and in the maps that were found.
    /// </summary>
    private async Task SearchForMapsAsync(
        LatestMapFinder mapFinder,
        MonitorState saved,
        CancellationToken cancellationToken
    )
    {
        foreach (string file in sources.Files)
        {
            byte[] contents = await File.ReadAllBytesAsync(file, cancellationToken);
            mapFinder.AddMaps(file, contents);
        }

        await mapFinder.QueryOsdsAsync(sources.Osds.Select(ParseOsdOption), cancellationToken);
        await mapFinder.QueryLocalOsdsAsync(sources.RecoveryKeys, cancellationToken);
        await mapFinder.QueryOsdsInMapsAsync(saved.Map, cancellationToken);
    }

    private static OsdAdminEndpoint ParseOsdOption(string value)
    {
        if (!HostPort.TryParse(value, out HostPort address))
        {
            throw new MonitorStartupException(
                ErrorCode.InvalidArgument,
                $"invalid --osd value '{value}': expected HOST:PORT"
            );
        }

        return new OsdAdminEndpoint(value, address);
    }

    private MonitorRecoveryPlan ChoosePlan(RecoveredMapChecker checker)
    {
        try
        {
            return checker.CreatePlan(sources.Trusted)!;
        }
        catch (UnconfirmedMapException e)
        {
            throw new MonitorStartupException(
                ErrorCode.ConfirmationRequired,
                $"{e.Message}. Either some sources are outdated, or a thief has forged maps. Nothing was changed; "
                    + "pass --trust NAME for a source that has those maps and whose key is safe, "
                    + "or --skip NAME for each OSD whose key may be stolen"
            );
        }
        catch (DivergentMapException e)
        {
            throw new MonitorStartupException(
                ErrorCode.HistoryDiverged,
                $"the OSDs have divergent map histories: {e.Message}. "
                    + "Decide which OSDs have the correct data and exclude the others with --skip; "
                    + "the excluded OSDs must be recreated"
            );
        }
    }

    private static string FormatNoMapError(OsdMap? saved)
    {
        const string message =
            "cannot determine the latest map because no OSD was found. "
            + "Start some OSDs, specify one with --osd HOST:PORT, "
            + "or export the maps of a stopped OSD with 'cairn-osd store get-osdmap' and pass them with --map FILE";
        if (saved is null)
        {
            return message;
        }

        string modified = Timestamp.FormatUtc(saved.ModifiedUnixMs);
        return $"{message}. To continue from map epoch {saved.Epoch} ({modified}) anyway, pass --without-osds; "
            + "later changes will be lost, and OSDs that have seen them will reject this monitor";
    }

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
        IEnumerable<MonitorPeer> others = members
            .DistinctBy(static m => m.Address)
            .Where(m => m.Name != _settings.Name);
        StoppedMonitorCheck check = new(identity, time, ProbeTimeout);
        foreach (MonitorPeer other in others)
        {
            await check.RequireStoppedAsync(other, cancellationToken);
        }
    }

    /// <summary>Warns of what the recovery could not determine or preserve.</summary>
    private void PrintWarnings(MonitorRecoveryPlan plan, LatestMapFinder mapFinder)
    {
        string[] missing = [.. mapFinder.GetUnreachableOsds(plan.Map)];
        if (missing.Length > 0)
        {
            output.WriteLine(
                $"no response from {string.Join(", ", missing)}; "
                    + $"any OSD with a map newer than epoch {plan.Map.Epoch} will stay down, "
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
            PrintLostClockWarnings(plan);
        }
    }

    /// <summary>Warns of the expiry times that are delayed because the cluster's clock is lost.</summary>
    private void PrintLostClockWarnings(MonitorRecoveryPlan plan)
    {
        output.WriteLine(
            "the cluster's clock is lost, so volumes that are in the trash now are purged about 30 days late"
        );
        foreach (string client in plan.Map.Blocklist.Keys)
        {
            output.WriteLine(
                $"the blocklist entry for {client} lasts about 30 days longer; "
                    + $"to end it, run 'cairn osd blocklist rm {client}'"
            );
        }
    }

    /// <summary>
    /// Replaces the data directory's contents with the planned state, and prints the administrator's next steps.
    /// </summary>
    private async Task WriteStateAsync(
        OfflineMonitorStore existing,
        MonitorRecoveryPlan plan,
        CancellationToken cancellationToken
    )
    {
        IEnumerable<ByteString> recoveryKeys = sources.RecoveryKeys.Select(static key =>
            ByteString.CopyFromUtf8(key.ToPem())
        );
        MonitorState state = plan.BuildState(_settings.Self.ToEntry(), recoveryKeys);
        string? oldDataPath = await existing.ReplaceAsync(
            _dataDirectory,
            state,
            _settings.Name,
            time.GetUtcNow(),
            cancellationToken
        );
        DaemonFileOwnership.ChownToParentOwner(_dataDirectory);

        string oldDataNote = oldDataPath is null ? "" : $" (its previous data is in {oldDataPath})";
        output.WriteLine(
            $"mon.{_settings.Name} is now the only monitor, continuing from map epoch {plan.Map.Epoch}; "
                + $"start it now{oldDataNote}. Do not start the other monitors with their old data; "
                + "remove it and run 'cairn host add HOST --monitor'"
        );
    }
}
