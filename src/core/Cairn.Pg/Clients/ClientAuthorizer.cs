using Cairn.Maps;
using Cairn.Maps.Auth;
using Cairn.Maps.Losses;
using Cairn.Maps.Namespaces;
using Cairn.Maps.Volumes;
using Cairn.Objects;
using Cairn.Objects.Operations;

namespace Cairn.Pg.Clients;

/// <summary>
/// Checks whether a client is allowed to perform an operation, based on the blocklist, certificate revocations,
/// capabilities and namespace writers in the OSD map. The shell checks when an operation arrives, and the PG checks
/// again when it executes it, because access may have been revoked while it was waiting. Volume takeover relies on
/// this.
/// </summary>
public static class ClientAuthorizer
{
    /// <summary>
    /// Checks the blocklist, the client's certificate, its capabilities and the fences, in that order.
    /// </summary>
    /// <returns>The error reply, or null if the operation is allowed.</returns>
    public static OsdOpReply? Authorize(OsdMap map, ClientPermissions client, OsdOp op)
    {
        if (client.IsBlocklisted(map, op.Id.Client))
        {
            return CreateRejection(op, OpStatus.Blocklisted, $"{client.Entity} is blocklisted");
        }

        string? revocation = client.GetRevocationMessage(map);
        if (revocation is not null)
        {
            return CreateRejection(op, OpStatus.PermissionDenied, revocation);
        }

        Access needed = GetRequiredAccess(op);
        if (!HasCapability(map, client, op, needed))
        {
            string message =
                $"{client.Entity} does not have {FormatAccess(needed)} permission for this operation; "
                + $"its OSD capabilities are '{ClientCaps.Get(map, client.Entity).Osd}'";
            return CreateRejection(op, OpStatus.PermissionDenied, message);
        }

        if (ReadsVolumeDirectory(map, op) && !client.GetCaps(map).AllowsAllObjects(Access.Read))
        {
            string message = "reading the monitors' backup of the volume catalog requires read access to all pools";
            return CreateRejection(op, OpStatus.PermissionDenied, message);
        }

        return needed.HasFlag(Access.Write) ? CheckWrite(map, client, op) : CheckRead(map, op);
    }

    /// <summary>The omap of a volume directory also names the guests of removed volumes of other pools.</summary>
    private static bool ReadsVolumeDirectory(OsdMap map, OsdOp op)
    {
        if (op.Object is null || !VolumeDirectory.IsDirectory(op.Object.Namespace, op.Object.Name))
        {
            return false;
        }

        bool hasCatalog =
            map.Pools.TryGetValue(op.Pg.Pool, out Pool? pool) && pool.Flags.HasFlag(PoolFlags.VolumeCatalog);
        return hasCatalog && op.Steps.Any(static step => step is OmapGetKeysOp or OmapGetRangeOp or OmapCompareOp);
    }

    /// <summary>
    /// Rejects a write to the monitors' volume directory or to a namespace from which the client is fenced, and a
    /// removal of S3 data that was decided before a loss.
    /// </summary>
    private static OsdOpReply? CheckWrite(OsdMap map, ClientPermissions client, OsdOp op)
    {
        ObjectId? target = op.Object;
        if (target is null)
        {
            return null;
        }

        if (VolumeDirectory.IsDirectory(target.Namespace, target.Name) && IsVolumeDirectoryReserved(map, client, op))
        {
            return CreateRejection(
                op,
                OpStatus.PermissionDenied,
                "the name 'volumes' is reserved for the monitors in a pool with volumes; use another name"
            );
        }

        if (ServiceObject.IsRemovalOutdated(map, target.Namespace, op.StartEpoch) && op.Steps is [RemoveOp])
        {
            return CreateRejection(op, OpStatus.Fenced, $"the S3 indexes have lost data since epoch {op.StartEpoch}");
        }

        string? reason = map.GetFenceReason(op.Pg.Pool, target.Namespace, client.Entity, op.Id.Client, op.StartEpoch);
        return reason is null ? null : CreateRejection(op, OpStatus.Fenced, reason);
    }

    /// <summary>
    /// Whether the name of the volume directory object is reserved, so that this client's write to it must be rejected.
    /// The monitors use that object to back up a pool's catalog of volumes.
    /// </summary>
    private static bool IsVolumeDirectoryReserved(OsdMap map, ClientPermissions client, OsdOp op)
    {
        if (client.IsMonitor || !map.Pools.TryGetValue(op.Pg.Pool, out Pool? pool))
        {
            return false;
        }

        bool holdsCatalogBackup = pool.Flags.HasFlag(PoolFlags.VolumeCatalog);
        if (holdsCatalogBackup)
        {
            return true;
        }

        bool doMonitorsOwnCatalog = map.VolumeFences is not null;
        if (!doMonitorsOwnCatalog)
        {
            return false;
        }

        // The pool has never had a volume, so a client that may write ordinary objects may use this name too, unlike a
        // host that is limited to volumes. It must not store a volume record, which the monitors would load after a
        // recovery.
        return !MayWriteOrdinaryObjects(map, client, pool) || SetsVolumeRecord(op);
    }

    /// <summary>
    /// Whether the client may write objects in a pool, unlike a host that is limited to volumes. Capabilities apply to
    /// names, so this tests a name that resembles the volume directory's but has no special meaning.
    /// </summary>
    private static bool MayWriteOrdinaryObjects(OsdMap map, ClientPermissions client, Pool pool)
    {
        string ordinaryName = VolumeDirectory.ObjectName + "~";
        return client.GetCaps(map).Allows(Access.Write, pool.Name, "", ordinaryName);
    }

    private static bool SetsVolumeRecord(OsdOp op)
    {
        string recordPrefix = VolumeDirectory.GetRecordKey("");
        var entries = op.Steps.OfType<OmapSetOp>().SelectMany(static step => step.Values);
        return entries.Any(entry => entry.Key.StartsWith(recordPrefix, StringComparison.Ordinal));
    }

    /// <summary>
    /// Rejects a read of a volume that has changed since the client checked its handle. Snapshots never change.
    /// </summary>
    private static OsdOpReply? CheckRead(OsdMap map, OsdOp op)
    {
        VolumeFences? fences = map.VolumeFences;
        if (fences is null || op.StartEpoch >= fences.Newest || op.StartEpoch == Epoch.None)
        {
            return null;
        }

        string? ns = FindNamespaceToFence(op);
        if (ns is null || !fences.IsFenced(op.Pg.Pool, ns, op.StartEpoch))
        {
            return null;
        }

        string message = $"the volume in namespace '{ns}' may have changed since epoch {op.StartEpoch}";
        return CreateRejection(op, OpStatus.Fenced, message);
    }

    /// <returns>Null if the operation reads a snapshot of an object, or is not limited to one namespace.</returns>
    private static string? FindNamespaceToFence(OsdOp op)
    {
        if (op.Object is not null)
        {
            return op.Object.Snapshot == ObjectId.Head ? op.Object.Namespace : null;
        }

        return op.Steps.Count > 0 ? FindOnlyNamespace(op.Steps[0]) : null;
    }

    /// <summary>Whether the client's capabilities, or a volume that is published to it, allow the operation.</summary>
    private static bool HasCapability(OsdMap map, ClientPermissions client, OsdOp op, Access needed)
    {
        OsdCaps caps = client.GetCaps(map);
        if (caps.AllowsAllObjects(needed) || !map.Pools.TryGetValue(op.Pg.Pool, out Pool? pool))
        {
            return true;
        }

        if (IsAllowedInPool(caps, needed, pool.Name, op))
        {
            return true;
        }

        return caps.IsVolumeHost && IsPublished(map, client.Entity, op, needed);
    }

    private static bool IsAllowedInPool(OsdCaps caps, Access needed, string pool, OsdOp op)
    {
        ObjectId? target = op.Object;
        if (target is null)
        {
            IReadOnlyList<string> namespaces = op.Steps.Count > 0 ? op.Steps[0].Namespaces : [];
            return IsPgOpAllowed(caps, needed, pool, namespaces);
        }

        // A request can specify an object in a different pool than its PG. No single-pool capability allows that.
        return target.Pool == op.Pg.Pool && caps.Allows(needed, pool, target.Namespace, target.Name);
    }

    /// <summary>
    /// Whether a publication allows the operation. A publication grants an entity read-only or writable access to a
    /// volume, or read access to one of its snapshots.
    /// </summary>
    private static bool IsPublished(OsdMap map, string entity, OsdOp op, Access needed)
    {
        string? ns = FindAccessedNamespace(op);
        if (ns is null)
        {
            return false;
        }

        NamespaceState? state = map.FindNamespace(op.Pg.Pool, ns);
        if (state is null)
        {
            return false;
        }

        return IsAllowedByPublications(state, entity, op, needed);
    }

    /// <summary>
    /// Whether an entity's publications allow an operation on a volume. A publication is a grant that gives the entity
    /// access either to the volume itself (read-only or writable) or to one of its snapshots.
    /// </summary>
    private static bool IsAllowedByPublications(NamespaceState state, string entity, OsdOp op, Access needed)
    {
        // A snapshot may hold data that has since been erased, so it needs a publication of its own.
        if (op.Object is not null && op.Object.Snapshot != ObjectId.Head)
        {
            return needed == Access.Read && IsSnapshotPublished(state, entity, op.Object.Snapshot);
        }

        if (needed != Access.Read)
        {
            // Even a writer must not roll back, because that would reveal the data of a snapshot.
            return IsVolumePublishedWritable(state, entity) && !HasRollback(op);
        }

        // A listing exposes no object data, so a publication of either the volume or any snapshot is enough.
        if (RevealsOnlyWhichObjectsExist(op))
        {
            return HasAnyPublication(state, entity);
        }

        return IsVolumePublished(state, entity);
    }

    /// <summary>The ID 0 is not a snapshot, and would find the publication of the volume itself.</summary>
    private static bool IsSnapshotPublished(NamespaceState state, string entity, ulong snapshot) =>
        snapshot != 0 && state.FindPublication(entity, snapshot) is not null;

    private static bool IsVolumePublished(NamespaceState state, string entity) =>
        state.FindPublication(entity) is not null;

    private static bool IsVolumePublishedWritable(NamespaceState state, string entity) =>
        state.FindPublication(entity) is { ReadOnly: false };

    /// <summary>This holds for a read of the PG instead of an object, unless it lists the allocated bytes.</summary>
    private static bool RevealsOnlyWhichObjectsExist(OsdOp op) => op.Object is null && op.Steps[0] is not ListUsageOp;

    /// <returns>Null unless the operation is limited to one namespace of the PG's pool.</returns>
    private static string? FindAccessedNamespace(OsdOp op)
    {
        if (op.Object is not null)
        {
            return op.Object.Pool == op.Pg.Pool ? op.Object.Namespace : null;
        }

        return op.Steps.Count == 1 ? FindOnlyNamespace(op.Steps[0]) : null;
    }

    private static string? FindOnlyNamespace(ObjectOp step) => step.Namespaces is [string only] ? only : null;

    private static bool HasRollback(OsdOp op) => op.Steps.Any(static step => step is RollbackOp);

    private static bool HasAnyPublication(NamespaceState state, string entity) =>
        state.Publications.Any(p => p.Entity == entity);

    private static bool IsPgOpAllowed(OsdCaps caps, Access needed, string pool, IReadOnlyList<string> namespaces)
    {
        if (namespaces.Count == 0)
        {
            return caps.Allows(needed, pool, null, null);
        }

        return namespaces.All(ns => caps.Allows(needed, pool, ns, null));
    }

    private static Access GetRequiredAccess(OsdOp op)
    {
        Access needed = Access.None;
        for (int i = 0; i < op.Steps.Count; i++)
        {
            needed |= op.Steps[i].RequiredAccess;
        }

        return needed;
    }

    private static string FormatAccess(Access needed) =>
        needed switch
        {
            Access.Read => "read",
            Access.Write => "write",
            _ => "read and write",
        };

    private static OsdOpReply CreateRejection(OsdOp op, OpStatus status, string message) =>
        new(op.Id, status, default, [], message);
}
