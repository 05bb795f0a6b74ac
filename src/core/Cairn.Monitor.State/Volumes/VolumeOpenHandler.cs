using Cairn.Maps.Auth;
using Cairn.Maps.Namespaces;
using Cairn.Maps.Volumes;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Wire;

namespace Cairn.Monitor.State.Volumes;

/// <summary>
/// Records which processes have a volume open. Handles are used to refuse destructive commands, but data integrity does
/// not depend on them. The volume's record alone determines whether a handle is valid, so a handle that expired while
/// its process was suspended can be registered again unless it has been invalidated.
/// </summary>
internal static class VolumeOpenHandler
{
    /// <summary>The limits are per entity, so that one client cannot keep others from opening a volume.</summary>
    private const int MaxHandles = 50_000;

    /// <summary>
    /// This is checked when a server opens a volume, because a handle that expires must always leave its tombstone.
    /// </summary>
    private const int MaxTombstones = 50_000;

    private const int MaxHandlesPerVolume = 1000;

    public static string Open(CatalogEditor editor, VolumeCommand command)
    {
        VolumeOpen open = command.Open;
        CatalogVolume volume = editor.Find(
            command.Volumes[0],
            open.Writable ? VolumeAccess.Use : VolumeAccess.Read,
            "open this volume",
            orIfPublished: command.Snapshot.Length == 0
        );
        ulong snapshot = command.Snapshot.Length > 0 ? editor.FindSnapshot(volume, command.Snapshot) : 0;
        VolumeHandle handle = new()
        {
            Snapshot = snapshot,
            Writable = open.Writable && snapshot == 0,
            Endpoint = open.Endpoint,
            ExportName = open.ExportName,
        };
        VolumeRefusedException.ThrowIf(
            snapshot == 0 && volume.Pace is { Paused: true }
                ? $"volume '{editor.GetPath(volume)}' is being moved"
                : null,
            ErrorCode.VolumeBusy
        );
        if (open.HasOpenedVersion)
        {
            VolumeRefusedException.ThrowIf(
                editor.GetInvalidationReason(volume, snapshot, open.OpenedVersion, command.Client.Host),
                ErrorCode.VolumeInvalidated
            );
            handle.RunsJob = open is { RunsJob: true, Writable: true } && volume.Record.Job is not null;
            AdoptLock(editor, volume, command.Client.Id);
        }
        else
        {
            if (snapshot == 0)
            {
                editor.RequireConsistent(volume);
            }

            editor.RequireReadable(volume, snapshot, handle.Writable);
        }

        // Only one server can listen at an endpoint, so its earlier processes are dead.
        bool WasServedHere(VolumeHandle other) =>
            open.Endpoint.Length > 0
            && other.Endpoint == open.Endpoint
            && other.Entity == editor.Entity
            && (other.Lapsed || other.Client.Id != command.Client.Id);
        bool IsPredecessor(VolumeHandle other) => WasServedHere(other) && other.Snapshot == snapshot;
        bool isNameReused = !open.HasOpenedVersion && ForgetExportName(editor, volume, open.ExportName, WasServedHere);
        string? stale = isNameReused
            ? $"this server previously exported a different volume as '{open.ExportName}'"
            : volume
                .Handles.Where(IsPredecessor)
                .Select(h => editor.GetInvalidationReason(volume, snapshot, h.OpenedVersion, h.Client.Host))
                .FirstOrDefault(static reason => reason is not null);
        VolumeRefusedException.ThrowIf(
            stale is null || !open.Resuming
                ? null
                : $"{stale}; restart this client, and if the error persists, run 'cairn volume break-lock {editor.GetPath(volume)}'",
            ErrorCode.VolumeInvalidated
        );
        volume = editor.DropHandles(volume, h => IsPredecessor(h) || IsSame(editor, command, h));
        VolumeRefusedException.ThrowIf(
            open.Endpoint.Length > 0 && editor.Catalog.TombstoneCounts.GetValueOrDefault(editor.Entity) >= MaxTombstones
                ? $"the servers of {editor.Entity} have left {MaxTombstones} volumes without closing them; "
                    + "run 'cairn volume break-lock' on those that are no longer used"
                : null,
            ErrorCode.LimitExceeded
        );
        Register(editor, command, volume, handle, open.HasOpenedVersion ? open.OpenedVersion : null);
        return "";
    }

    public static string Close(CatalogEditor editor, VolumeCommand command)
    {
        foreach (
            VolumeKey key in command.Volumes.Select(t => editor.Catalog.Follow(new VolumeKey(t.Pool, t.Id))).Distinct()
        )
        {
            if (editor.Catalog.Find(key) is { } volume && volume.Handles.Any(h => IsSame(editor, command, h)))
            {
                editor.DropHandles(volume, h => IsSame(editor, command, h));
            }
        }

        return "";
    }

    public static ChangeResult Expire(Draft draft, HandlesExpired expired) => CatalogEditor.Run(draft, "", editor =>
        {
            VolumeSession session = new(expired.Entity, expired.Client);
            foreach (VolumeKey key in editor.Catalog.Sessions.GetValueOrDefault(session, []))
            {
                editor.DropHandles(
                    editor.Catalog.Find(key)!,
                    h => VolumeSession.Of(h) == session && (h.RunsJob || !expired.JobsOnly),
                    mayReconnect: true
                );
            }

            return "";
        });

    /// <summary>Removes an export name from the handles of the volumes that had it before this one.</summary>
    /// <returns>Whether any of the selected handles had it.</returns>
    public static bool ForgetExportName(
        CatalogEditor editor,
        CatalogVolume volume,
        string name,
        Func<VolumeHandle, bool> predicate
    )
    {
        bool Matches(VolumeHandle handle) => handle.ExportName == name && predicate(handle);
        CatalogVolume[] others =
        [
            .. editor
                .Catalog.Exports.GetValueOrDefault(name, [])
                .Remove(volume.Key)
                .Select(key => editor.Catalog.Find(key)!)
                .Where(v => v.Handles.Any(Matches)),
        ];
        foreach (CatalogVolume other in others)
        {
            editor.Put(
                other with
                {
                    Handles = [.. other.Handles.Select(h => Matches(h) ? new VolumeHandle(h) { ExportName = "" } : h)],
                }
            );
        }

        return others.Length > 0;
    }

    /// <summary>Whether this is the handle that the command refers to.</summary>
    public static bool IsSame(CatalogView view, VolumeCommand command, VolumeHandle handle) =>
        handle.Number == command.Handle && handle.Client.Id == command.Client.Id && handle.Entity == view.Entity;

    /// <summary>Completes a handle with the caller's identity, adds it to the volume, and fills in the reply.</summary>
    public static CatalogVolume Register(
        CatalogEditor editor,
        VolumeCommand command,
        CatalogVolume volume,
        VolumeHandle handle,
        ulong? openedVersion = null
    )
    {
        VolumeRefusedException.ThrowIf(
            editor.Catalog.HandleCounts.GetValueOrDefault(editor.Entity) >= MaxHandles
            || volume.LiveHandles.Count(h => h.Entity == editor.Entity) >= MaxHandlesPerVolume
                ? $"{editor.Entity} has too many open handles (maximum {MaxHandles} in total and {MaxHandlesPerVolume} per volume)"
                : null,
            ErrorCode.LimitExceeded
        );

        // Whatever this client writes is a user's data, which must not be taken for the remains of an interrupted mkfs.
        if (handle.Writable && volume.Record.Formatting && editor.FindPublication(volume) is null)
        {
            volume = editor.Update(volume, static r => r.Formatting = false);
        }

        // Copy only the known fields. The caller's message may have unknown fields of any size, which must not enter
        // the replicated state.
        handle.Client = new VolumeClientInfo
        {
            Id = command.Client.Id,
            Host = command.Client.Host,
            Process = command.Client.Process,
        };
        handle.Client.FollowsMoves = command.Client.FollowsMoves;
        (handle.Entity, handle.Number) = (editor.Entity, command.Handle);
        (handle.SinceUnixMs, handle.OpenedVersion) = (editor.Draft.StampUnixMs, openedVersion ?? volume.Record.Version);

        // The next epoch may include a later command of this entry that invalidates the handle, so only the previous
        // one is verified.
        (editor.Reply.VerifiedEpoch, editor.Reply.OpenedVersion) = (
            editor.Draft.PreviousMap.Epoch.Value,
            handle.OpenedVersion
        );
        (editor.Reply.Id, editor.Reply.Snapshot) = (volume.Record.Id, handle.Snapshot);
        return editor.Put(volume with { Handles = volume.Handles.Add(handle) });
    }

    /// <summary>
    /// Records that a writer has a handle, if it acquired the lock before the monitors owned the catalog.
    /// </summary>
    private static void AdoptLock(CatalogEditor editor, CatalogVolume volume, ulong client)
    {
        NamespaceState state = editor.GetLock(volume);
        if (state.FindWriter(editor.Entity, client) is { HasHandle: false } writer)
        {
            editor.SetLock(state with { Writers = state.Writers.Replace(writer, writer with { HasHandle = true }) });
        }
    }
}
