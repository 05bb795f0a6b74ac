using Cairn.Admin.Auth;
using Cairn.Admin.Encryption;
using Cairn.Admin.Pools;
using Cairn.Backups;
using Cairn.Client;
using Cairn.Maps;
using Cairn.Maps.Auth;
using Cairn.Transfer;
using Cairn.Volumes;

namespace Cairn.Admin.Volumes;

/// <summary>
/// The backup workflows that involve pools, capabilities or local files. All others are in <see cref="BackupCatalog"/>.
/// </summary>
public sealed class BackupAdmin
{
    /// <summary>
    /// The client that the backup service authenticates as. While it exists, the monitors expect the service to run.
    /// </summary>
    public const string Client = ClientCaps.BackupService;

    private readonly MonitorConnection _monitors;

    internal BackupAdmin(MonitorConnection monitors) => _monitors = monitors;

    /// <summary>
    /// Writes a backup to a file, device or stream, as a raw image. A file is replaced only when the image is complete.
    /// </summary>
    /// <param name="path">The file or device, which is used if there is no stream.</param>
    public static async Task RestoreAsync(
        BackupRepository target,
        BackupInfo backup,
        string path,
        Stream? stream,
        TransferCounter count,
        CancellationToken cancellationToken = default
    )
    {
        // Opening the destination can truncate it, or wait for the reader of a pipe, so the backup is checked first.
        BackupRepository.RequireRestorable(backup);

        count.TotalBytes = backup.Size;
        if (stream is not null)
        {
            await target.RestoreAsync(backup, stream, count.CountImage(), cancellationToken);
            return;
        }

        await using ExportFileStream file = ExportFileStream.Open(path, backup.Size);
        await target.RestoreAsync(backup, file, count.CountImage(), cancellationToken);
        file.Commit();
    }

    /// <summary>
    /// Opens the targets and policies. The result is valid until the <see cref="CairnAdmin"/> is disposed.
    /// </summary>
    /// <param name="create">Whether to create their pool if it does not exist.</param>
    public async Task<BackupCatalog> OpenAsync(bool create = false, CancellationToken cancellationToken = default)
    {
        CairnClient client = await _monitors.GetClientAsync(cancellationToken);
        PoolContext pool = await OpenPoolAsync(create, cancellationToken);
        return new BackupCatalog(client, pool, CreateKeyring(), _monitors.Time);
    }

    /// <summary>
    /// Creates the service's client, gives it access to the policies' pools, and issues its certificate for this host.
    /// </summary>
    /// <param name="tlsDirectory">The directory for the certificate, or null for the configured one.</param>
    public async Task<IssuedCertificate> SetUpAsync(
        string? tlsDirectory = null,
        CancellationToken cancellationToken = default
    )
    {
        BackupCatalog catalog = await OpenAsync(create: true, cancellationToken);
        IReadOnlySet<(string Pool, bool IsMirrored)> pools = await catalog.ListPoolsAsync(cancellationToken);
        await GrantAsync([.. pools], cancellationToken);
        return await new AuthAdmin(_monitors).IssueForServiceAsync(Client, tlsDirectory, cancellationToken);
    }

    /// <summary>
    /// Adds a policy, and gives the service the profile <c>volumes-backup</c> for the policy's pools. If they are
    /// mirrored, the service also gets the profile <c>volumes</c>.
    /// </summary>
    public async Task AddPolicyAsync(
        BackupPolicy policy,
        bool replace = false,
        CancellationToken cancellationToken = default
    )
    {
        BackupCatalog catalog = await OpenAsync(create: false, cancellationToken);
        await catalog.AddPolicyAsync(policy, replace, GrantPoolsAsync, cancellationToken);

        Task GrantPoolsAsync(IEnumerable<string> pools, bool isMirrored) =>
            GrantAsync([.. pools.Select(pool => (pool, isMirrored))], cancellationToken);
    }

    /// <summary>
    /// Forgets a target that no policy uses, and removes the snapshots that were kept for it. Its backups stay.
    /// </summary>
    public async Task RemoveTargetAsync(string name, CancellationToken cancellationToken = default)
    {
        BackupCatalog catalog = await OpenAsync(create: false, cancellationToken);
        OsdMap map = await _monitors.GetMapAsync(cancellationToken);
        IEnumerable<string> allPools = map.Pools.Values.Select(static pool => pool.Name);
        await catalog.RemoveTargetAsync(name, allPools, cancellationToken);
    }

    /// <inheritdoc cref="BackupScheduler.GetStatusAsync"/>
    public async Task<IReadOnlyList<BackupStatus>> GetStatusAsync(CancellationToken cancellationToken = default)
    {
        PoolContext pool = await OpenPoolAsync(create: false, cancellationToken);
        CairnClient client = await _monitors.GetClientAsync(cancellationToken);
        BackupScheduler scheduler = new(client, pool, CreateKeyring(), _monitors.Time);
        return await scheduler.GetStatusAsync(cancellationToken);
    }

    /// <summary>Writes the encryption key of a target to a new file that only its owner can read.</summary>
    /// <exception cref="IOException">The file exists, or the target has no key.</exception>
    public async Task ExportKeyAsync(string target, string path, CancellationToken cancellationToken = default)
    {
        BackupCatalog catalog = await OpenAsync(create: false, cancellationToken);
        byte[] key = await catalog.GetEncryptionKeyAsync(target, cancellationToken);

        FileStreamOptions options = new()
        {
            Mode = FileMode.CreateNew,
            Access = FileAccess.Write,
            Options = FileOptions.WriteThrough,
            UnixCreateMode = UnixFileMode.UserRead | UnixFileMode.UserWrite,
        };
        await using FileStream file = new(path, options);
        await file.WriteAsync(key, cancellationToken);
    }

    /// <summary>Seals the secrets of release 0.1, and lists the targets whose secrets are unreadable.</summary>
    internal async Task<IReadOnlyList<LostSecret>> CheckSecretsAsync(CancellationToken token)
    {
        BackupCatalog catalog;
        try
        {
            catalog = await OpenAsync(create: false, token);
        }
        catch (AdminException e) when (e.Reason == ErrorCode.NotFound)
        {
            // The cluster has no backup targets.
            return [];
        }

        await catalog.ConvertAsync(token);
        IReadOnlyList<BackupTarget> lost = await catalog.ListLostTargetsAsync(token);
        return [.. lost.Select(static t => new LostSecret("backup target", t.Name, BackupCatalog.FormatRemedy(t)))];
    }

    /// <summary>
    /// Updates backups after a volume has moved to another pool. It notifies the user of each policy that no longer
    /// selects the volume, and gives the backup service access to the new pool if a policy needs that. A failure only
    /// sends a notice.
    /// </summary>
    /// <param name="before">The volume in its old pool.</param>
    /// <param name="after">The volume in its new pool.</param>
    internal async Task FollowMoveAsync(VolumeInfo before, VolumeInfo after, CancellationToken token)
    {
        try
        {
            BackupCatalog catalog = await OpenAsync(create: false, token);
            IReadOnlyList<BackupPolicy> policies = await catalog.ListPoliciesAsync(token);
            foreach (BackupPolicy policy in policies)
            {
                NotifyIfNoLongerSelected(policy, before, after);
            }

            await GrantAccessIfBackedUpAsync(catalog, after.Pool, token);
        }
        catch (AdminException e) when (e.Reason == ErrorCode.NotFound)
        {
            // The cluster has no backup targets, and therefore no policies.
        }
        catch (CairnException e)
        {
            _monitors.Notify(
                $"cannot check the backup policies; if one names the volume, run 'cairn backup setup': {e.Message}"
            );
        }
    }

    private ServiceKeyring CreateKeyring() => new(ServiceKeyOwner.Backup, _monitors);

    private void NotifyIfNoLongerSelected(BackupPolicy policy, VolumeInfo before, VolumeInfo after)
    {
        if (HasLeftPolicy(policy, before, after))
        {
            _monitors.Notify(
                $"backup policy '{policy.Name}' selects pool '{before.Pool}', "
                    + $"so add --from {after} to keep it backed up"
            );
        }
    }

    /// <summary>Gives the backup service access to a pool, if a policy needs that.</summary>
    private async Task GrantAccessIfBackedUpAsync(BackupCatalog catalog, string pool, CancellationToken token)
    {
        IReadOnlySet<(string Pool, bool IsMirrored)> pools = await catalog.ListPoolsAsync(token);
        (string Pool, bool IsMirrored)[] needed = [.. pools.Where(p => p.Pool == pool)];
        if (needed.Length > 0)
        {
            await GrantAsync(needed, token);
        }
    }

    /// <summary>Whether a policy selected a volume by its old pool, and does not select its new pool.</summary>
    private static bool HasLeftPolicy(BackupPolicy policy, VolumeInfo before, VolumeInfo after) =>
        policy.Sources.Contains(before.Pool)
        && !policy.Sources.Contains(after.Pool)
        && policy.Labels.All(after.Labels.Contains);

    private async Task<PoolContext> OpenPoolAsync(bool create, CancellationToken token)
    {
        try
        {
            CairnClient client = await _monitors.GetClientAsync(token);
            return await client.OpenPoolAsync(BackupCatalog.PoolName, token);
        }
        catch (PoolNotFoundException)
        {
            if (!create)
            {
                throw new AdminException(
                    ErrorCode.NotFound,
                    "the cluster has no backup targets; see 'cairn backup target add --help'"
                );
            }

            return await new PoolAdmin(_monitors).OpenOrCreateAsync(BackupCatalog.PoolName, token);
        }
    }

    /// <summary>
    /// Adds grants that let the service back up the volumes of the pools, and write to those of the mirrored ones.
    /// </summary>
    private Task GrantAsync((string Pool, bool IsMirrored)[] pools, CancellationToken token)
    {
        string[] GetGrants(string profile) =>
            [
                .. pools.Select(p => $"profile {profile} pool={p.Pool}"),
                .. pools.Where(static p => p.IsMirrored).Select(static p => $"profile volumes pool={p.Pool}"),
            ];

        string[] monGrants = ["allow rx", .. GetGrants("volumes-backup")];
        string[] osdGrants = [$"allow rw pool={BackupCatalog.PoolName}", .. GetGrants("volumes-read-only")];
        AuthAdmin auth = new(_monitors);
        return auth.EditGrantsAsync(Client, mon => mon.Union(monGrants), osd => osd.Union(osdGrants), token);
    }
}
