using System.Runtime.CompilerServices;
using Cairn.Client;
using Cairn.Maps;
using Cairn.Maps.Auth;
using Cairn.Maps.Namespaces;
using Cairn.Maps.Volumes;
using Cairn.Messaging;
using Cairn.Nbd.Protocol;
using Cairn.Volumes;

namespace Cairn.Nbd.Serving;

/// <summary>
/// Finds the volume or snapshot that an export name refers to, and checks whether a client may use it. It opens no
/// volumes. A null caller is a client that did not have to authenticate, which gets this server's capabilities.
/// </summary>
/// <param name="client">The cluster client that serves all exports.</param>
/// <param name="allowedExports">The volumes to export. If the list is empty, all are exported.</param>
/// <param name="isReadOnly">Whether all exports are read-only.</param>
/// <param name="isShared">
/// Whether other hosts may write concurrently to all volumes, not only to those that a client opens as shared.
/// </param>
internal sealed class ExportResolver(
    CairnClient client,
    IReadOnlyList<ExportName> allowedExports,
    bool isReadOnly,
    bool isShared
)
{
    private const long MissingPoolId = -1;

    private readonly SemaphoreSlim _listGate = new(1, 1);

    private bool ExportsAllVolumes => allowedExports.Count == 0;

    /// <param name="what">The export, as the message should refer to it.</param>
    public static ExportException CreateAccessDeniedException(string what, ClientPermissions? caller) =>
        new(
            OptionReplyType.Policy,
            $"{caller?.Entity} is not allowed to use {what}; "
                + $"check its capabilities with 'cairn auth get {caller?.Entity}'"
        );

    public VolumePool GetPoolOf(VolumeInfo volume) => VolumePool.Open(client, volume.PoolId);

    /// <summary>Parses an export name. If only one volume is exported, an empty name refers to it.</summary>
    /// <exception cref="ExportException">The text is not an export name.</exception>
    public ExportName ParseName(string name)
    {
        if (name.Length == 0 && allowedExports.Count == 1)
        {
            return allowedExports[0] with { Guest = null };
        }

        return ExportName.Parse(name) ?? throw CreateUnknownExportException(name);
    }

    /// <summary>Resolves an export's name. A caller without access does not learn whether it exists.</summary>
    /// <param name="resumed">What the client had open under this name, if it is reconnecting.</param>
    /// <exception cref="ExportException">
    /// The volume is not exported, or the caller is not allowed to read it.
    /// </exception>
    /// <exception cref="VolumeException">The volume does not exist, or fails the <see cref="SerialCheck"/>.</exception>
    public async Task<ResolvedExport> FindAsync(
        string name,
        ClientPermissions? caller,
        GuestAttachment? resumed,
        CancellationToken cancellationToken
    )
    {
        ExportName wanted = ParseName(name);

        ExportName[] matchingExports = FindAllowedExports(wanted);
        if (!ExportsAllVolumes && matchingExports.Length == 0)
        {
            throw CreateUnknownExportException(name);
        }

        VolumePool pool;
        VolumeInfo info;
        try
        {
            (pool, info) = await ResolveAsync(wanted, resumed, cancellationToken).NoContext();
        }
        catch (CairnException) when (!MayReadAllVolumes(caller, wanted.Pool))
        {
            // A lookup error could reveal whether the volume exists, so a caller with limited access gets the same
            // denial as for an existing volume that it may not read.
            throw CreateAccessDeniedException($"'{name}'", caller);
        }

        if (!Allows(caller, info, Access.Read))
        {
            throw CreateAccessDeniedException($"'{name}'", caller);
        }

        SerialCheck.Require(info, wanted.Serial, wanted.IsIncoming);

        // Sharing can be enabled for the whole server, by the client's export name, or by the list of exports.
        bool allowsOtherWriters = isShared || wanted.IsShared || matchingExports.Any(static export => export.IsShared);
        return new ResolvedExport(pool, info, allowsOtherWriters);
    }

    /// <summary>Returns the configured exports that cover this volume or snapshot.</summary>
    private ExportName[] FindAllowedExports(ExportName wanted)
    {
        // Access to a volume includes its snapshots.
        string nameWithoutSnapshot = wanted.ToString().Split('@')[0];
        return
        [
            .. allowedExports.Where(export =>
                export.ToString() == nameWithoutSnapshot || export.ToString() == wanted.ToString()
            ),
        ];
    }

    /// <summary>Finds a volume or one of its snapshots, regardless of the volume's current name.</summary>
    /// <param name="snapshot">The snapshot ID, or 0 for the live volume.</param>
    public async Task<(VolumePool Pool, VolumeInfo Info)> FindByIdAsync(
        long poolId,
        string id,
        long snapshot,
        CancellationToken cancellationToken
    )
    {
        try
        {
            (VolumePool pool, VolumeInfo info) = await VolumePool
                .FindAsync(client, poolId, id, cancellationToken)
                .NoContext();
            if (snapshot != 0)
            {
                info = await FindSnapshotAsync(pool, info, $"{snapshot}", cancellationToken).NoContext();
            }

            return (pool, info);
        }
        catch (PoolNotFoundException)
        {
            throw new VolumeNotFoundException($"pool {poolId} of volume {id} no longer exists", ErrorCode.PoolNotFound);
        }
    }

    /// <summary>
    /// Lists the exports that this client may use, in pages that are not empty. A page is fetched when it is needed.
    /// </summary>
    public async IAsyncEnumerable<string[]> ListAsync(
        ClientPermissions? caller,
        [EnumeratorCancellation] CancellationToken cancellationToken
    )
    {
        IEnumerable<string> pools = ExportsAllVolumes
            ? client.Map.Pools.Values.Select(static pool => pool.Name)
            : allowedExports.Select(static export => export.Pool).Distinct();
        foreach (string pool in pools)
        {
            string afterId = "";
            do
            {
                (string[] names, string nextId) = await ListPageAsync(pool, afterId, caller, cancellationToken)
                    .NoContext();
                if (names.Length > 0)
                {
                    yield return names;
                }

                afterId = nextId;
            } while (afterId.Length > 0);
        }
    }

    /// <summary>Whether this client gets the volume or snapshot as a read-only export.</summary>
    public bool IsReadOnly(VolumeInfo volume, ClientPermissions? caller) =>
        isReadOnly || volume.SnapshotId != 0 || !Allows(caller, volume, Access.Write);

    /// <summary>
    /// Whether the client may still use the volume according to the newest map. The server reads the ancestors of a
    /// clone with its own capabilities, so the client needs access to them too.
    /// </summary>
    public bool IsAuthorized(Volume volume, ClientPermissions? caller)
    {
        if (caller is null)
        {
            return true;
        }

        Access needed = volume.IsReadOnly ? Access.Read : Access.Read | Access.Write;
        return Allows(caller, volume.Info, needed)
            && volume.Ancestors.All(ancestor => Allows(caller, ancestor, Access.Read));
    }

    private static ExportException CreateUnknownExportException(string name) =>
        new(
            OptionReplyType.Unknown,
            $"export '{name}' does not exist; "
                + "export names have the form POOL/NAME[:shared][:serial=SERIAL][:guest=GUEST][:incoming=ID], "
                + "where SERIAL has 20 lowercase hexadecimal digits, and ID is new for each migration"
        );

    /// <param name="snapshot">The snapshot's name or ID.</param>
    private static async Task<VolumeInfo> FindSnapshotAsync(
        VolumePool pool,
        VolumeInfo volume,
        string snapshot,
        CancellationToken cancellationToken
    )
    {
        VolumeSnapshot found = await pool.Snapshots.GetAsync(volume, snapshot, cancellationToken).NoContext();
        return found.Volume;
    }

    /// <summary>Whether this is what a guest had open. The volume may have been moved between the two lookups.</summary>
    private async Task<bool> IsSameContentAsync(
        VolumeInfo info,
        GuestAttachment resumed,
        CancellationToken cancellationToken
    )
    {
        (_, VolumeInfo opened) = await FindByIdAsync(
                resumed.Volume.Pool,
                resumed.Volume.Id,
                snapshot: 0,
                cancellationToken
            )
            .NoContext();
        return info.Identity == opened.Identity && info.SnapshotId == (long)resumed.Attachment.Snapshot;
    }

    /// <summary>
    /// Finds the volume or snapshot with this name. A client that reconnects follows its volume through a rename. If
    /// another volume has taken the name, that client is refused, because the name may now mean either of the two.
    /// </summary>
    /// <param name="resumed">What the client had open under this name, or null if it is not reconnecting.</param>
    private async Task<(VolumePool Pool, VolumeInfo Info)> ResolveAsync(
        ExportName name,
        GuestAttachment? resumed,
        CancellationToken cancellationToken
    )
    {
        try
        {
            // The name has the form VOLUME or VOLUME@SNAPSHOT.
            string[] parts = name.Volume.Split('@', count: 2);
            string volumeName = parts[0];
            string? snapshotName = parts.ElementAtOrDefault(1);

            (VolumePool pool, VolumeInfo info) = await FindByNameAsync(name.Pool, volumeName, cancellationToken)
                .NoContext();
            if (snapshotName is not null)
            {
                info = await FindSnapshotAsync(pool, info, snapshotName, cancellationToken).NoContext();
            }

            bool isExpected = resumed is null || await IsSameContentAsync(info, resumed, cancellationToken).NoContext();
            if (!isExpected)
            {
                // The catch block below does not handle this error, so it reaches the client.
                string reason = $"'{name}' no longer refers to the volume or snapshot that this client opened";
                throw GuestTable.CreateStaleGuestError(resumed!.Attachment, reason);
            }

            return (pool, info);
        }
        catch (CairnException e) when (resumed is not null && e is (VolumeNotFoundException or PoolNotFoundException))
        {
            // The name no longer exists, but what the client had open may have been renamed.
            return await FindByIdAsync(
                    resumed.Volume.Pool,
                    resumed.Volume.Id,
                    (long)resumed.Attachment.Snapshot,
                    cancellationToken
                )
                .NoContext();
        }
    }

    /// <summary>
    /// A name also refers to the volume that had it before a move, even if its pool has been removed since.
    /// </summary>
    private async Task<(VolumePool Pool, VolumeInfo Info)> FindByNameAsync(
        string pool,
        string name,
        CancellationToken cancellationToken
    )
    {
        long poolId = await FindPoolIdAsync(pool, cancellationToken).NoContext();
        try
        {
            VolumeTarget target = new() { Pool = poolId, Name = name };
            return await VolumePool
                .FindAsync(client, target, formerPath: $"{pool}/{name}", cancellationToken)
                .NoContext();
        }
        catch (PoolNotFoundException)
        {
            throw new PoolNotFoundException($"pool '{pool}' does not exist");
        }
    }

    /// <returns>The ID of the pool, or <see cref="MissingPoolId"/> if it does not exist.</returns>
    private async Task<long> FindPoolIdAsync(string pool, CancellationToken cancellationToken)
    {
        try
        {
            PoolContext context = await client.OpenPoolAsync(pool, cancellationToken).NoContext();
            return context.PoolId;
        }
        catch (PoolNotFoundException)
        {
            return MissingPoolId;
        }
    }

    /// <summary>Lists one page of a pool's exported volumes that the caller may read.</summary>
    /// <returns>The names, and the ID after which the next page starts. The ID is empty on the last page.</returns>
    private async Task<(string[] Names, string NextId)> ListPageAsync(
        string pool,
        string afterId,
        ClientPermissions? caller,
        CancellationToken cancellationToken
    )
    {
        // To limit memory use, only one page is fetched at a time for all clients. Only its names are kept, because a
        // client may never read them.
        await _listGate.WaitAsync(cancellationToken).NoContext();
        try
        {
            VolumePool volumes = await VolumePool.OpenAsync(client, pool, cancellationToken).NoContext();
            VolumeCommand list = new() { List = new VolumeList { AfterId = afterId } };
            VolumeReply page = await volumes.SendAsync(volume: default, list, cancellationToken).NoContext();

            List<string> names = [];
            foreach (VolumeDescription description in page.Volumes)
            {
                VolumeInfo info = VolumeInfo.From(volumes.Context, description.Record);
                string name = info.ToString();
                if (Allows(caller, info, Access.Read) && IsExported(name))
                {
                    names.Add(name);
                }
            }

            return ([.. names], page.NextId);
        }
        catch (CairnException e) when (e.Status is CairnStatus.PermissionDenied or CairnStatus.NoSuchPool)
        {
            return ([], ""); // The pool no longer exists, or this server has no access to it.
        }
        finally
        {
            _listGate.Release();
        }
    }

    private bool IsExported(string name) =>
        ExportsAllVolumes || allowedExports.Any(export => export.ToString() == name);

    private bool MayReadAllVolumes(ClientPermissions? caller, string pool) =>
        caller is null || caller.GetCaps(client.Map).Allows(Access.Read, pool, VolumeNamespace.Prefix, name: "");

    private bool Allows(ClientPermissions? caller, VolumeInfo volume, Access needed)
    {
        if (caller is null)
        {
            return true;
        }

        OsdMap? map = client.Map;
        if (map is null || caller.IsBlocklisted(map, incarnation: 0))
        {
            return false;
        }

        if (!map.Pools.TryGetValue(volume.PoolId, out Pool? pool))
        {
            return false;
        }

        return caller.GetCaps(map).Allows(needed, pool.Name, VolumeNamespace.GetName(volume.Id), name: "");
    }
}
