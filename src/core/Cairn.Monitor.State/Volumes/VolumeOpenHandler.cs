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
        CatalogVolume volume = FindVolumeToOpen(editor, command);
        ulong snapshot = FindSnapshotToOpen(editor, command, volume);
        VolumeHandle handle = CreateHandle(command.Open, snapshot);
        if (command.Open.HasOpenedVersion)
        {
            RegisterAgain(editor, command, volume, handle);
        }
        else
        {
            OpenNew(editor, command, volume, handle);
        }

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

        // Exports maps a name to the volumes whose handles have it. It is immutable, so the loop can edit the catalog.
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

    /// <summary>
    /// Records that the caller has a volume open: completes the handle, adds it to the volume, and describes it in the
    /// reply.
    /// </summary>
    /// <param name="openedVersion">The volume's version when the handle was first opened, or null if it is new.</param>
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
        if (handle.Writable)
        {
            volume = EndFormattingUnlessHost(editor, volume);
        }

        SetIdentity(editor, command, handle);
        handle.OpenedVersion = openedVersion ?? volume.Record.Version;
        DescribeInReply(editor, volume, handle);
        return editor.Put(volume with { Handles = volume.Handles.Add(handle) });
    }

    /// <summary>
    /// Clears the mark that a host has started mkfs and not finished it, unless the volume is published to the caller.
    /// What any other client writes is a user's data, which must not be taken for the remains of that mkfs.
    /// </summary>
    /// <returns>The stored volume.</returns>
    private static CatalogVolume EndFormattingUnlessHost(CatalogEditor editor, CatalogVolume volume)
    {
        if (!volume.Record.Formatting)
        {
            return volume;
        }

        bool isPublishedToCaller = editor.FindPublication(volume) is not null;
        return isPublishedToCaller ? volume : editor.Update(volume, static r => r.Formatting = false);
    }

    private static void DescribeInReply(CatalogEditor editor, CatalogVolume volume, VolumeHandle handle)
    {
        // All commands of a log entry share the next map epoch, and a later one may invalidate the handle. So the
        // handle is confirmed only for the epoch before this entry.
        editor.Reply.VerifiedEpoch = editor.Draft.PreviousMap.Epoch.Value;
        editor.Reply.OpenedVersion = handle.OpenedVersion;
        editor.Reply.Id = volume.Record.Id;
        editor.Reply.Snapshot = handle.Snapshot;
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

    /// <summary>Finds the command's volume. A publication gives access to it, but not to its snapshots.</summary>
    private static CatalogVolume FindVolumeToOpen(CatalogView view, VolumeCommand command)
    {
        VolumeAccess needed = command.Open.Writable ? VolumeAccess.Use : VolumeAccess.Read;
        bool opensCurrentContent = command.Snapshot.Length == 0;
        return view.Find(command.Volumes[0], needed, "open this volume", orIfPublished: opensCurrentContent);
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

    /// <param name="snapshot">The snapshot to open, or 0 for the current content, which alone can be written.</param>
    private static VolumeHandle CreateHandle(VolumeOpen open, ulong snapshot) =>
        new()
        {
            Snapshot = snapshot,
            Writable = open.Writable && snapshot == 0,
            Endpoint = open.Endpoint,
            ExportName = open.ExportName,
        };

    private static void OpenNew(CatalogEditor editor, VolumeCommand command, CatalogVolume volume, VolumeHandle handle)
    {
        RequireCanOpen(editor, volume, handle);
        TakeOverExportName(editor, command, volume);
        volume = DropReplacedHandles(editor, command, volume, handle.Snapshot);
        RequireTombstoneCapacity(editor, handle);
        Register(editor, command, volume, handle);
    }

    /// <summary>Registers a handle that its process still has open, unless it has been invalidated.</summary>
    private static void RegisterAgain(
        CatalogEditor editor,
        VolumeCommand command,
        CatalogVolume volume,
        VolumeHandle handle
    )
    {
        VolumeOpen open = command.Open;
        editor.RequireValidHandle(volume, handle.Snapshot, open.OpenedVersion, command.Client.Host);
        handle.RunsJob = open.RunsJob && open.Writable && volume.Record.Job is not null;
        AdoptLock(editor, volume, command.Client.Id);
        volume = DropReplacedHandles(editor, command, volume, handle.Snapshot);
        RequireTombstoneCapacity(editor, handle);
        Register(editor, command, volume, handle, open.OpenedVersion);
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
    /// Drops the handles that the command's handle replaces: its own earlier registration, and its predecessors. Those
    /// are the handles that a server, such as an NBD server, had on the same content before it was restarted.
    /// </summary>
    /// <returns>The stored volume.</returns>
    private static CatalogVolume DropReplacedHandles(
        CatalogEditor editor,
        VolumeCommand command,
        CatalogVolume volume,
        ulong snapshot
    )
    {
        bool IsPredecessor(VolumeHandle other) =>
            other.Snapshot == snapshot && IsFromEarlierServerAtEndpoint(editor, command, other);

        // A client that resumes its connection keeps its cache, which is stale if a predecessor has been invalidated.
        if (command.Open.Resuming)
        {
            RequireStillValid(editor, volume, volume.Handles.Where(IsPredecessor));
        }

        return editor.DropHandles(volume, h => IsPredecessor(h) || IsSame(editor, command, h));
    }

    /// <summary>
    /// Takes a new handle's export name from any other volume that an earlier server at the same endpoint exported
    /// under it. If there is one, a resuming client is refused, because it may have cached that other volume's data.
    /// </summary>
    private static void TakeOverExportName(CatalogEditor editor, VolumeCommand command, CatalogVolume volume)
    {
        VolumeOpen open = command.Open;
        bool wasNameOfOtherVolume = ForgetExportName(editor, volume, open.ExportName, h =>
            IsFromEarlierServerAtEndpoint(editor, command, h)
        );
        if (wasNameOfOtherVolume && open.Resuming)
        {
            string reason = $"this server previously exported a different volume as '{open.ExportName}'";
            throw CreateStaleClientError(editor, volume, reason);
        }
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

    /// <summary>Requires room for the tombstone that a server's handle will leave if it expires.</summary>
    private static void RequireTombstoneCapacity(CatalogView view, VolumeHandle handle)
    {
        bool isServer = handle.Endpoint.Length > 0;
        if (isServer && view.Catalog.TombstoneCounts.GetValueOrDefault(view.Entity) >= MaxTombstones)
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
