using Cairn.Admin.Auth;
using Cairn.Admin.Connection;
using Cairn.Admin.Files;
using Cairn.Admin.Pools;
using Cairn.Backups;
using Cairn.Client;
using Cairn.Maps.Auth;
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
        IAsyncEnumerable<(long Offset, ReadOnlyMemory<byte> Data)> extents = target.ReadAsync(
            backup,
            cancellationToken
        );
        await using ExportFileStream? file = stream is null ? ExportFileStream.Open(path, backup.Size) : null;
        (Stream output, byte[] zeros, long position) = (stream ?? file!, new byte[1 << 20], 0);
        count.TotalBytes = backup.Size;
        await foreach ((long offset, ReadOnlyMemory<byte> data) in extents.Append((backup.Size, default)))
        {
            count.Report(offset - position + data.Length);
            if (file is { CanSeek: true })
            {
                file.SetLength(position = offset);
                file.Position = offset;
            }

            for (; position < offset; position += zeros.Length)
            {
                await output.WriteAsync(
                    zeros.AsMemory(0, (int)Math.Min(zeros.Length, offset - position)),
                    cancellationToken
                );
            }

            await output.WriteAsync(data, cancellationToken);
            position = offset + data.Length;
        }

        await output.FlushAsync(cancellationToken);
        file?.Commit();
    }

    /// <summary>
    /// Opens the targets and policies. The result is valid until the <see cref="CairnAdmin"/> is disposed.
    /// </summary>
    /// <param name="create">Whether to create their pool if it does not exist.</param>
    public async Task<BackupCatalog> OpenAsync(bool create = false, CancellationToken cancellationToken = default) =>
        new(
            await _monitors.GetClientAsync(cancellationToken),
            await OpenPoolAsync(create, cancellationToken),
            _monitors.Time
        );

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
        await GrantAsync([.. await catalog.ListPoolsAsync(cancellationToken)], cancellationToken);
        return await new AuthAdmin(_monitors).IssueForServiceAsync(Client, tlsDirectory, cancellationToken);
    }

    /// <summary>
    /// Adds a policy, and gives the service the profile volumes-backup for its pools, and volumes if they are mirrored.
    /// </summary>
    public async Task AddPolicyAsync(
        BackupPolicy policy,
        bool replace = false,
        CancellationToken cancellationToken = default
    ) =>
        await (await OpenAsync(create: false, cancellationToken)).AddPolicyAsync(
            policy,
            replace,
            (pools, writes) => GrantAsync([.. pools.Select(p => (p, writes))], cancellationToken),
            cancellationToken
        );

    /// <summary>
    /// Forgets a target that no policy uses, and removes the snapshots that were kept for it. Its backups stay.
    /// </summary>
    public async Task RemoveTargetAsync(string name, CancellationToken cancellationToken = default) =>
        await (await OpenAsync(create: false, cancellationToken)).RemoveTargetAsync(
            name,
            (await _monitors.GetMapAsync(cancellationToken)).Pools.Values.Select(static pool => pool.Name),
            cancellationToken
        );

    /// <inheritdoc cref="BackupScheduler.GetStatusAsync"/>
    public async Task<IReadOnlyList<BackupStatus>> GetStatusAsync(CancellationToken cancellationToken = default)
    {
        PoolContext pool = await OpenPoolAsync(create: false, cancellationToken);
        return await new BackupScheduler(
            await _monitors.GetClientAsync(cancellationToken),
            pool,
            _monitors.Time
        ).GetStatusAsync(cancellationToken);
    }

    /// <summary>
    /// Gives the service access to a volume's new pool if a policy needs it, and reports the policies it has left.
    /// </summary>
    internal async Task FollowMoveAsync(VolumeInfo before, VolumeInfo after, CancellationToken token)
    {
        try
        {
            BackupCatalog catalog = await OpenAsync(create: false, token);
            foreach (
                BackupPolicy policy in (await catalog.ListPoliciesAsync(token)).Where(p =>
                    p.Sources.Contains(before.Pool)
                    && !p.Sources.Contains(after.Pool)
                    && p.Labels.All(after.Labels.Contains)
                )
            )
            {
                _monitors.Notify(
                    $"backup policy '{policy.Name}' selects pool '{before.Pool}', so add --from {after} to keep it backed up"
                );
            }

            await (
                (await catalog.ListPoolsAsync(token)).Where(p => p.Pool == after.Pool).ToArray() is [_, ..] needed
                    ? GrantAsync(needed, token)
                    : Task.CompletedTask
            );
        }
        catch (Exception e) when (e is AdminException or CairnException)
        {
            if (e is not AdminException { Reason: ErrorCode.NotFound })
            {
                _monitors.Notify(
                    $"cannot check the backup policies; if one names the volume, run 'cairn backup setup': {e.Message}"
                );
            }
        }
    }

    private async Task<PoolContext> OpenPoolAsync(bool create, CancellationToken token)
    {
        try
        {
            return await (await _monitors.GetClientAsync(token)).OpenPoolAsync(BackupCatalog.PoolName, token);
        }
        catch (PoolNotFoundException)
        {
            return create
                ? await new PoolAdmin(_monitors).OpenOrCreateAsync(BackupCatalog.PoolName, token)
                : throw new AdminException(
                    ErrorCode.NotFound,
                    "the cluster has no backup targets; see 'cairn backup target add --help'"
                );
        }
    }

    private Task GrantAsync((string Name, bool Writes)[] pools, CancellationToken token)
    {
        string[] GetGrants(string profile) =>
            [
                .. pools.Select(p => $"profile {profile} pool={p.Name}"),
                .. pools.Where(static p => p.Writes).Select(static p => $"profile volumes pool={p.Name}"),
            ];
        return new AuthAdmin(_monitors).EditGrantsAsync(
            Client,
            mon => mon.Union(["allow rx", .. GetGrants("volumes-backup")]),
            osd => osd.Union([$"allow rw pool={BackupCatalog.PoolName}", .. GetGrants("volumes-read-only")]),
            token
        );
    }
}
