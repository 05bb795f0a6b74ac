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

    /// <summary>
    /// Opens a handle on a volume or on one of its snapshots. If the command has the version at which the handle was
    /// first opened, it registers an existing handle again that the monitors have dropped.
    /// </summary>
    /// <returns>An empty result message. The handle is described in the reply.</returns>
    public static string Open(CatalogEditor editor, VolumeCommand command)
    {
        VolumeOpen open = command.Open;
        CatalogVolume volume = editor.Find(
            command.Volumes[0],
            open.Writable ? VolumeAccess.Use : VolumeAccess.Read,
            "open this volume",
            orIfPublished: command.Snapshot.Length == 0
        );

        // Snapshot 0 stands for the current content.
        ulong snapshot = FindSnapshotToOpen(editor, command, volume);
        VolumeHandle handle = new()
        {
            Snapshot = snapshot,
            Writable = open.Writable && snapshot == 0,
            Endpoint = open.Endpoint,
            ExportName = open.ExportName,
        };
        bool isRegisteringAgain = open.HasOpenedVersion;
        if (isRegisteringAgain)
        {
            editor.RequireValidHandle(volume, snapshot, open.OpenedVersion, command.Client.Host);
            handle.RunsJob = open.RunsJob && open.Writable && volume.Record.Job is not null;
            AdoptLock(editor, volume, command.Client.Id);
        }
        else
        {
            RequireCanOpen(editor, volume, handle);
        }

        volume = DropReplacedHandles(editor, command, volume, snapshot);

        // Only a server has an endpoint. Its handle will leave a tombstone if it expires.
        if (open.Endpoint.Length > 0)
        {
            RequireTombstoneCapacity(editor);
        }

        ulong? openedVersion = isRegisteringAgain ? open.OpenedVersion : null;
        Register(editor, command, volume, handle, openedVersion);
        return "";
    }

    public static string Close(CatalogEditor editor, VolumeCommand command)
    {
        IEnumerable<VolumeKey> keys = command.Volumes.Select(t => editor.Catalog.Follow(new VolumeKey(t.Pool, t.Id)));
        foreach (VolumeKey key in keys.Distinct())
        {
            CatalogVolume? volume = editor.Catalog.Find(key);
            if (volume is not null && volume.Handles.Any(h => IsSame(editor, command, h)))
            {
                editor.DropHandles(volume, h => IsSame(editor, command, h));
            }
        }

        return "";
    }

    /// <summary>
    /// Drops the handles of a process that has stopped sending heartbeats, or only those that run jobs.
    /// </summary>
    public static ChangeResult Expire(Draft draft, HandlesExpired expired)
    {
        VolumeSession session = new(expired.Entity, expired.Client);
        bool IsExpired(VolumeHandle handle) =>
            VolumeSession.Of(handle) == session && (handle.RunsJob || !expired.JobsOnly);

        return CatalogEditor.RunAsMonitor(draft, editor =>
        {
            foreach (VolumeKey key in editor.Catalog.Sessions.GetValueOrDefault(session, []))
            {
                editor.DropHandles(editor.Catalog.Find(key)!, IsExpired, mayReconnect: true);
            }
        });
    }

    /// <summary>
    /// Removes an export name from the selected handles of all volumes other than <paramref name="volume"/>, which has
    /// that name now.
    /// </summary>
    /// <returns>Whether any of the selected handles had it.</returns>
    public static bool ForgetExportName(
        CatalogEditor editor,
        CatalogVolume volume,
        string name,
        Func<VolumeHandle, bool> isSelected
    )
    {
        bool Matches(VolumeHandle handle) => handle.ExportName == name && isSelected(handle);

        bool wasUsed = false;
        foreach (VolumeKey key in editor.Catalog.Exports.GetValueOrDefault(name, []))
        {
            CatalogVolume other = editor.Catalog.Find(key)!;
            if (key != volume.Key && other.Handles.Any(Matches))
            {
                editor.Put(ClearExportNames(other, Matches));
                wasUsed = true;
            }
        }

        return wasUsed;
    }

    /// <summary>Returns a copy of a volume in which the selected handles have no export name.</summary>
    private static CatalogVolume ClearExportNames(CatalogVolume volume, Func<VolumeHandle, bool> isSelected)
    {
        IEnumerable<VolumeHandle> handles = volume.Handles.Select(handle =>
            isSelected(handle) ? new VolumeHandle(handle) { ExportName = "" } : handle
        );
        return volume with { Handles = [.. handles] };
    }

    /// <summary>Whether this is the handle that the command refers to.</summary>
    public static bool IsSame(CatalogView view, VolumeCommand command, VolumeHandle handle) =>
        handle.Number == command.Handle && handle.Client.Id == command.Client.Id && handle.Entity == view.Entity;

    /// <summary>Completes a handle with the caller's identity, adds it to the volume, and fills in the reply.</summary>
    /// <param name="openedVersion">The version at which the handle was first opened, or null if it is new.</param>
    /// <returns>The stored volume.</returns>
    public static CatalogVolume Register(
        CatalogEditor editor,
        VolumeCommand command,
        CatalogVolume volume,
        VolumeHandle handle,
        ulong? openedVersion = null
    )
    {
        RequireHandleCapacity(editor, volume);

        // A writer that is not one of the volume's hosts ends the formatting state. What it writes is a user's data,
        // which must not be taken for the remains of an interrupted mkfs.
        if (handle.Writable && volume.Record.Formatting && editor.FindPublication(volume) is null)
        {
            volume = editor.Update(volume, static r => r.Formatting = false);
        }

        SetIdentity(editor, command, handle);
        handle.OpenedVersion = openedVersion ?? volume.Record.Version;

        // The next epoch may include a later command of this entry that invalidates the handle, so only the previous
        // one is verified.
        editor.Reply.VerifiedEpoch = editor.Draft.PreviousMap.Epoch.Value;
        editor.Reply.OpenedVersion = handle.OpenedVersion;
        editor.Reply.Id = volume.Record.Id;
        editor.Reply.Snapshot = handle.Snapshot;
        return editor.Put(volume with { Handles = volume.Handles.Add(handle) });
    }

    /// <summary>Records in a handle who opened it, under which number, and when.</summary>
    private static void SetIdentity(CatalogEditor editor, VolumeCommand command, VolumeHandle handle)
    {
        // Copy only the known fields. The caller's message may have unknown fields of any size, which must not enter
        // the replicated state.
        handle.Client = new VolumeClientInfo
        {
            Id = command.Client.Id,
            Host = command.Client.Host,
            Process = command.Client.Process,
            FollowsMoves = command.Client.FollowsMoves,
        };
        handle.Entity = editor.Entity;
        handle.Number = command.Handle;
        handle.SinceUnixMs = editor.Draft.StampUnixMs;
    }

    /// <summary>
    /// Returns the command's snapshot, or 0 for the current content, which cannot be opened while a move has paused it.
    /// </summary>
    private static ulong FindSnapshotToOpen(CatalogEditor editor, VolumeCommand command, CatalogVolume volume)
    {
        ulong snapshot = command.Snapshot.Length > 0 ? editor.FindSnapshot(volume, command.Snapshot) : 0;
        if (snapshot == 0 && volume.Pace is { Paused: true })
        {
            throw new VolumeRefusedException(ErrorCode.VolumeBusy, $"volume '{editor.GetPath(volume)}' is being moved");
        }

        return snapshot;
    }

    /// <summary>Requires that a new handle can use its content, and that the caller has access to it.</summary>
    private static void RequireCanOpen(CatalogEditor editor, CatalogVolume volume, VolumeHandle handle)
    {
        if (handle.Snapshot == 0)
        {
            editor.RequireConsistent(volume);
        }

        editor.RequireReadable(volume, handle.Snapshot, isWrite: handle.Writable);
    }

    /// <summary>
    /// Drops the handles that a new one replaces: an earlier registration of the same handle, and those of earlier
    /// servers at its endpoint. A client that resumes is refused if what it had open through such a server is stale.
    /// </summary>
    private static CatalogVolume DropReplacedHandles(
        CatalogEditor editor,
        VolumeCommand command,
        CatalogVolume volume,
        ulong snapshot
    )
    {
        VolumeOpen open = command.Open;
        bool IsPredecessor(VolumeHandle other) =>
            other.Snapshot == snapshot && IsFromEarlierServerAtEndpoint(editor, command, other);

        bool isNameReused = TakeOverExportName(editor, command, volume);

        // A resuming client continues with what it has cached, so it must get the same volume with the same content.
        if (open.Resuming)
        {
            if (isNameReused)
            {
                string reason = $"this server previously exported a different volume as '{open.ExportName}'";
                throw CreateStaleClientError(editor, volume, reason);
            }

            RequireStillValid(editor, volume, volume.Handles.Where(IsPredecessor));
        }

        return editor.DropHandles(volume, h => IsPredecessor(h) || IsSame(editor, command, h));
    }

    /// <summary>
    /// Takes a new handle's export name from any other volume that an earlier server at the same endpoint exported
    /// under it. A handle that is only being registered again takes nothing.
    /// </summary>
    /// <returns>Whether another volume had the name.</returns>
    private static bool TakeOverExportName(CatalogEditor editor, VolumeCommand command, CatalogVolume volume)
    {
        bool isRegisteringAgain = command.Open.HasOpenedVersion;
        if (isRegisteringAgain)
        {
            return false;
        }

        return ForgetExportName(editor, volume, command.Open.ExportName, h =>
            IsFromEarlierServerAtEndpoint(editor, command, h)
        );
    }

    /// <summary>
    /// Refuses a resuming client if a handle of an earlier server at its endpoint has been invalidated.
    /// </summary>
    private static void RequireStillValid(
        CatalogEditor editor,
        CatalogVolume volume,
        IEnumerable<VolumeHandle> predecessors
    )
    {
        foreach (VolumeHandle old in predecessors)
        {
            string? reason = editor.GetInvalidationReason(volume, old.Snapshot, old.OpenedVersion, old.Client.Host);
            if (reason is not null)
            {
                throw CreateStaleClientError(editor, volume, reason);
            }
        }
    }

    /// <summary>
    /// Whether the handle is a tombstone at the caller's endpoint, or belongs to another process there. Only one server
    /// can listen at an endpoint, so such a process is dead.
    /// </summary>
    private static bool IsFromEarlierServerAtEndpoint(CatalogView view, VolumeCommand command, VolumeHandle handle)
    {
        string endpoint = command.Open.Endpoint;
        bool isSameServer = endpoint.Length > 0 && handle.Endpoint == endpoint && handle.Entity == view.Entity;
        return isSameServer && (handle.Lapsed || handle.Client.Id != command.Client.Id);
    }

    private static VolumeRefusedException CreateStaleClientError(
        CatalogView view,
        CatalogVolume volume,
        string reason
    ) =>
        new(
            ErrorCode.VolumeInvalidated,
            $"{reason}; restart this client, and if the error persists, "
                + $"run 'cairn volume break-lock {view.GetPath(volume)}'"
        );

    private static void RequireTombstoneCapacity(CatalogView view)
    {
        if (view.Catalog.TombstoneCounts.GetValueOrDefault(view.Entity) >= MaxTombstones)
        {
            throw new VolumeRefusedException(
                ErrorCode.LimitExceeded,
                $"the servers of {view.Entity} have left {MaxTombstones} volumes without closing them; "
                    + "run 'cairn volume break-lock' on those that are no longer used"
            );
        }
    }

    private static void RequireHandleCapacity(CatalogView view, CatalogVolume volume)
    {
        int total = view.Catalog.HandleCounts.GetValueOrDefault(view.Entity);
        int onVolume = volume.LiveHandles.Count(h => h.Entity == view.Entity);
        if (total >= MaxHandles || onVolume >= MaxHandlesPerVolume)
        {
            throw new VolumeRefusedException(
                ErrorCode.LimitExceeded,
                $"{view.Entity} has too many open handles "
                    + $"(maximum {MaxHandles} in total and {MaxHandlesPerVolume} per volume)"
            );
        }
    }

    /// <summary>
    /// Records that a writer has a handle, if it acquired the lock before the monitors owned the catalog.
    /// </summary>
    private static void AdoptLock(CatalogEditor editor, CatalogVolume volume, ulong client)
    {
        NamespaceState state = editor.GetLock(volume);
        NamespaceWriter? writer = state.FindWriter(editor.Entity, client);
        if (writer is { HasHandle: false })
        {
            editor.SetLock(state with { Writers = state.Writers.Replace(writer, writer with { HasHandle = true }) });
        }
    }
}
