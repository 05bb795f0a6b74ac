using Cairn.Admin.Connection;
using Cairn.Admin.Operations;
using Cairn.Backups;
using Cairn.Backups.Recovery;
using Cairn.Client;
using Cairn.Maps.Commands;
using Cairn.Transfer;
using Cairn.Volumes;
using Cairn.Volumes.Catalog;

namespace Cairn.Admin.Volumes;

/// <summary>Restores the volumes of a group or a cluster, in a way that can be repeated after a kill.</summary>
/// <param name="target">The name of the repository as a target of this cluster, or null if it is none.</param>
internal sealed class VolumeRestorer(MonitorConnection monitors, BackupRepository repository, string? target)
{
    /// <inheritdoc cref="RestoreOptions.KeepsIdentity"/>
    public bool KeepsIdentity { get; init; }

    /// <summary>Whether each volume gets the snapshot by which a repeated drill recognizes it.</summary>
    public bool IsDrill { get; init; }

    /// <summary>Restores all members of a backup's group. If one cannot be, none is begun.</summary>
    /// <param name="getPath">Returns the new POOL/NAME of a member from its old one.</param>
    /// <returns>The new POOL/NAME of each member.</returns>
    public async Task<IReadOnlyList<string>> RestoreGroupAsync(
        string id,
        Func<VolumePath, VolumePath> getPath,
        TransferCounter count,
        CancellationToken token
    )
    {
        Dictionary<string, BackupInfo> members = [];
        foreach (BackupInfo backup in await repository.GetGroupAsync(id, token))
        {
            string path = $"{getPath(ParsePath(backup.Volume))}";
            if (!members.TryAdd(path, backup))
            {
                throw new AdminException(ErrorCode.InvalidArgument, $"two volumes of the group would be named {path}");
            }

            await RequireUnusedOrRestoredAsync(backup, path, token);
        }

        foreach ((string path, BackupInfo backup) in members)
        {
            await RestoreAsync(backup, path, count, token);
        }

        return [.. members.Keys];
    }

    /// <summary>Restores a volume, unless an earlier command has. If the cluster continues that, it only waits.</summary>
    public async Task RestoreAsync(BackupInfo backup, string path, TransferCounter count, CancellationToken token)
    {
        VolumePath parsed = ParsePath(path);
        VolumePool pool = await new VolumeAdmin(monitors).OpenPoolAsync(parsed.Pool, token);

        VolumeInfo? existing = await FindVolumeAsync(pool, parsed.Name, token);
        OperationRecord? earlier = await FindRestoreAsync(backup, existing, token);
        if (earlier is not null && await TryWaitAsync(earlier, token))
        {
            return;
        }

        RestoreOptions options = new()
        {
            KeepsIdentity = KeepsIdentity,
            NewSnapshot = IsDrill ? RecoveryPlanner.GetDrillSnapshotName(backup) : null,
            Notify = monitors.Notify,
        };
        StartedOperation<VolumeInfo> restore = target is null
            ? await BackupAdmin.BeginRestoreAsync(repository, backup.Id, pool, parsed.Name, options, token)
            : await new BackupAdmin(monitors).BeginRestoreAsync(target, backup.Id, pool, parsed.Name, options, token);
        await restore.RunAsync(count, token);
    }

    private static VolumePath ParsePath(string text) =>
        VolumePath.Parse(text) ?? throw new AdminException(ErrorCode.InvalidName, "the backup has an invalid name");

    private static async Task<VolumeInfo?> FindVolumeAsync(VolumePool pool, string name, CancellationToken token)
    {
        try
        {
            return await pool.GetAsync(name, token);
        }
        catch (VolumeNotFoundException)
        {
            return null;
        }
    }

    private async Task RequireUnusedOrRestoredAsync(BackupInfo backup, string path, CancellationToken token)
    {
        VolumePath parsed = ParsePath(path);
        VolumePool pool = await new VolumeAdmin(monitors).OpenPoolAsync(parsed.Pool, token);

        VolumeInfo? existing = await FindVolumeAsync(pool, parsed.Name, token);
        if (existing is null || existing.Operation == VolumeOperation.Import)
        {
            return;
        }

        if (await FindRestoreAsync(backup, existing, token) is null)
        {
            throw new AdminException(
                ErrorCode.VolumeExists,
                $"volume '{path}' already exists, so nothing was restored; use --suffix or --pool, or rename it"
            );
        }

        monitors.Notify($"an earlier command has restored {path}; it is kept, with any changes since");
    }

    /// <summary>Returns the operation that has restored a backup to a volume, or has begun to, or null.</summary>
    private async Task<OperationRecord?> FindRestoreAsync(
        BackupInfo backup,
        VolumeInfo? volume,
        CancellationToken token
    )
    {
        if (volume is null)
        {
            return null;
        }

        CairnClient client = await monitors.GetOperationClientAsync(token);
        List<OperationStatus> all = await CatalogClient.For(client).Operations.ListAsync(new OperationQuery(), token);
        return all.Select(static status => status.Record)
            .LastOrDefault(operation =>
                operation.Kind == OperationKind.BackupRestore
                && operation.Request.Backup == backup.Id
                && operation.Request.Volume?.Id == volume.Id
            );
    }

    /// <returns>False if the operation has stopped without completing, so that a new one must replace it.</returns>
    private async Task<bool> TryWaitAsync(OperationRecord operation, CancellationToken token)
    {
        try
        {
            await new OperationAdmin(monitors).WaitAsync(operation.Id, TimeSpan.Zero, token);
            return true;
        }
        catch (AdminException) when (!token.IsCancellationRequested)
        {
            return false;
        }
    }
}
