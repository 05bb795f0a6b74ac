using Cairn.Maps;
using Cairn.Maps.Auth;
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
    /// <returns>The error reply, or null if the operation is allowed.</returns>
    public static OsdOpReply? Authorize(OsdMap map, ClientPermissions client, OsdOp op)
    {
        if (client.IsBlocklisted(map, op.Id.Client))
        {
            return CreateRejection(op, OpStatus.Blocklisted, $"{client.Entity} is blocklisted");
        }

        if (client.GetRevocationMessage(map) is { } revocation)
        {
            return CreateRejection(op, OpStatus.PermissionDenied, revocation);
        }

        Access needed = GetRequiredAccess(op);
        return CheckCapabilities(map, client, op, needed)
            ?? (needed.HasFlag(Access.Write) ? CheckWrite(map, client, op) : CheckRead(map, client, op));
    }

    private static OsdOpReply? CheckWrite(OsdMap map, ClientPermissions client, OsdOp op)
    {
        if (op.Object is not { } written)
        {
            return null;
        }

        if (
            VolumeDirectory.IsDirectory(written.Namespace, written.Name)
            && !client.Entity.StartsWith("mon.", StringComparison.Ordinal)
            && IsVolumeDirectoryReserved(map, client, op)
        )
        {
            return CreateRejection(
                op,
                OpStatus.PermissionDenied,
                "the name 'volumes' is reserved for the monitors in a pool with volumes; use another name"
            );
        }

        return
            map.GetFenceReason(op.Pg.Pool, written.Namespace, client.Entity, op.Id.Client, op.StartEpoch) is { } fence
            ? CreateRejection(op, OpStatus.Fenced, fence)
            : null;
    }

    /// <summary>
    /// In a pool that has never had a volume, an application may use the name for an ordinary object. A host that is
    /// limited to volumes may not, and no client may write a volume record, which the monitors would load after a
    /// recovery.
    /// </summary>
    private static bool IsVolumeDirectoryReserved(OsdMap map, ClientPermissions client, OsdOp op) =>
        map.Pools.GetValueOrDefault(op.Pg.Pool) is { } pool
        && (
            pool.Flags.HasFlag(PoolFlags.VolumeCatalog)
            || (
                map.VolumeFences is not null
                && (
                    !client.GetCaps(map).Allows(Access.Write, pool.Name, "", VolumeDirectory.ObjectName + "~")
                    || op.Steps.OfType<OmapSetOp>()
                        .SelectMany(static s => s.Values)
                        .Any(static v => v.Key.StartsWith(VolumeDirectory.GetRecordKey(""), StringComparison.Ordinal))
                )
            )
        );

    /// <summary>
    /// Rejects a read of a volume that has changed since the client checked its handle. Snapshots never change.
    /// </summary>
    private static OsdOpReply? CheckRead(OsdMap map, ClientPermissions client, OsdOp op)
    {
        if (map.VolumeFences is not { } fences || op.StartEpoch >= fences.Newest || op.StartEpoch == Epoch.None)
        {
            return null;
        }

        string? ns =
            op.Object is { } read ? (read.Snapshot == ObjectId.Head ? read.Namespace : null)
            : op.Steps is [{ Namespaces: [var only] }, ..] ? only
            : null;

        return ns is not null && fences.IsFenced(op.Pg.Pool, ns, op.StartEpoch)
            ? CreateRejection(
                op,
                OpStatus.Fenced,
                $"the volume in namespace '{ns}' may have changed since epoch {op.StartEpoch}"
            )
            : null;
    }

    private static OsdOpReply? CheckCapabilities(OsdMap map, ClientPermissions client, OsdOp op, Access needed)
    {
        OsdCaps caps = client.GetCaps(map);
        if (caps.AllowsAllObjects(needed) || !map.Pools.TryGetValue(op.Pg.Pool, out Pool? pool))
        {
            return null;
        }

        // A request can specify an object in a different pool than its PG. No single-pool capability allows that.
        bool isAllowed = op.Object is { } target
            ? target.Pool == op.Pg.Pool && caps.Allows(needed, pool.Name, target.Namespace, target.Name)
            : IsPgOpAllowed(caps, needed, pool.Name, op.Steps.Count > 0 ? op.Steps[0].Namespaces : []);
        return isAllowed || (caps.IsVolumeHost && IsPublished(map, client.Entity, op, needed))
            ? null
            : CreateRejection(
                op,
                OpStatus.PermissionDenied,
                $"{client.Entity} does not have {FormatAccess(needed)} permission for this operation; "
                    + $"its OSD capabilities are '{ClientCaps.Get(map, client.Entity).Osd}'"
            );
    }

    /// <remarks>
    /// A PG operation reveals only which objects exist, so the publication of any snapshot allows it.
    /// </remarks>
    private static bool IsPublished(OsdMap map, string entity, OsdOp op, Access needed)
    {
        string? ns =
            op.Object is { } target ? (target.Pool == op.Pg.Pool ? target.Namespace : null)
            : op.Steps is [{ Namespaces: [var only] }] ? only
            : null;
        if (ns is null || map.FindNamespace(op.Pg.Pool, ns) is not { } state)
        {
            return false;
        }

        // A snapshot may hold data that has since been erased, and a rollback would reveal it.
        return op.Object is { Snapshot: not ObjectId.Head } clone
                ? needed == Access.Read
                    && clone.Snapshot != 0
                    && state.FindPublication(entity, clone.Snapshot) is not null
            : needed == Access.Read
                ? (op.Object is null ? HasAnyPublication(state, entity) : state.FindPublication(entity) is not null)
            : state.FindPublication(entity) is { ReadOnly: false } && !HasRollback(op);
    }

    private static bool HasRollback(OsdOp op) => op.Steps.Any(static step => step is RollbackOp);

    private static bool HasAnyPublication(NamespaceState state, string entity) =>
        state.Publications.Any(p => p.Entity == entity);

    private static bool IsPgOpAllowed(OsdCaps caps, Access needed, string pool, IReadOnlyList<string> namespaces) =>
        namespaces.Count == 0
            ? caps.Allows(needed, pool, null, null)
            : namespaces.All(ns => caps.Allows(needed, pool, ns, null));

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
