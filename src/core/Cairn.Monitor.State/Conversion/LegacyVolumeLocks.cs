using Cairn.Maps.Auth;
using Cairn.Maps.Commands;
using Cairn.Maps.Namespaces;
using Cairn.Maps.Volumes;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Attachments;
using Cairn.Monitor.State.Volumes;

namespace Cairn.Monitor.State.Conversion;

/// <summary>Replays how release 0.1 checked and broke the exclusive lock of a volume.</summary>
internal static class LegacyVolumeLocks
{
    private const int MaxFences = 64;

    /// <returns>
    /// The refusal if the volume has been moved or is about to be, or null. Clients retry at its new location.
    /// </returns>
    public static ChangeResult? CheckMove(Draft draft, NamespaceId id)
    {
        if (VolumeKey.FromNamespace(id) is not { } key)
        {
            return null;
        }

        bool wasMoved = draft.Volumes.Moves.ContainsKey(key);
        bool isPausedForMove = draft.Volumes.Find(key)?.Pace is { Paused: true };
        if (wasMoved || isPausedForMove)
        {
            return ChangeResult.Refused(ErrorCode.VolumeMoved, "the volume is being moved to another pool");
        }

        return null;
    }

    /// <summary>Checks that the catalog allows the caller to acquire the write lock of a namespace.</summary>
    /// <returns>
    /// The refusal, or null if the caller may write, or if the namespace is not a volume in the catalog.
    /// </returns>
    public static ChangeResult? CheckAcquire(Draft draft, NamespaceAcquire command)
    {
        var id = new NamespaceId(command.Pool, command.Namespace);
        if (VolumeKey.FromNamespace(id) is not { } key || !draft.Volumes.Pools.ContainsKey(key.Pool))
        {
            return null;
        }

        if (!command.HasOpenedVersion)
        {
            return ChangeResult.Invalid("cannot lock a volume without a handle; open the volume first");
        }

        ChangeResult result = RunAcquireChecks(draft, key, command);
        bool isAllowed = result.Status == CommandStatus.Ok;
        return isAllowed ? null : result;
    }

    /// <summary>
    /// Runs the checks for acquiring a lock. They change nothing, but run in a transaction because it turns their
    /// exceptions into a result.
    /// </summary>
    private static ChangeResult RunAcquireChecks(Draft draft, VolumeKey key, NamespaceAcquire command)
    {
        const string NoResultMessage = "";
        return CatalogEditor.Run(draft, command.Entity, editor =>
        {
            RequireCanAcquire(editor, key, command);
            return NoResultMessage;
        });
    }

    /// <summary>Fences all writers of a volume or, if the command names a host, all handles of that host.</summary>
    /// <returns>The result message.</returns>
    public static string BreakLock(CatalogEditor editor, VolumeCommand command)
    {
        CatalogVolume volume = editor.Find(command.Volumes[0], VolumeAccess.Use, "break the lock of this volume");
        editor.Reply.Id = volume.Record.Id;

        string host = command.BreakLock.Host;
        return host.Length > 0 ? FenceHost(editor, volume, host) : BreakWriteLock(editor, volume);
    }

    /// <summary>
    /// Invalidates the handles of hosts that have lost access. It must not fail, and must not affect any other host.
    /// </summary>
    public static void FenceUnpublished(CatalogEditor editor, CatalogVolume volume, string[] entities)
    {
        ulong oldestVersionOfOtherHosts = volume
            .Attended.Where(h => h.Snapshot == 0 && !entities.Contains(h.Entity))
            .Select(static h => h.OpenedVersion)
            .DefaultIfEmpty(ulong.MaxValue)
            .Min();
        foreach (string entity in entities)
        {
            // The handles of other hosts must stay valid, even if the list of fences is full.
            ulong validFrom = Math.Min(oldestVersionOfOtherHosts, GetValidFromAfterFence(volume, entity));
            volume = AddFence(editor, volume, entity, validFrom);
        }

        Evict(editor, volume, h => entities.Contains(h.Entity), w => entities.Contains(w.Entity));
    }

    /// <summary>
    /// Requires that the caller has a valid handle, is allowed to write, and may take the lock from its current owners.
    /// </summary>
    private static void RequireCanAcquire(CatalogEditor editor, VolumeKey key, NamespaceAcquire command)
    {
        CatalogVolume? volume = editor.GetPool(key.Pool).Volumes.GetValueOrDefault(key.Id);
        editor.RequireValidHandle(volume, snapshot: 0, command.OpenedVersion, command.Host);
        RequireHostStillMayWrite(editor, key, volume);
        RequireNotPublishedToOthers(editor, volume, command);
        RequireLockAvailable(editor, volume, command);
    }

    /// <summary>
    /// Checks the access of a volume host again. Such a client is given its volumes through publications, and its
    /// publication may have been withdrawn while the command was entering the log.
    /// </summary>
    private static void RequireHostStillMayWrite(CatalogView view, VolumeKey key, CatalogVolume volume)
    {
        bool isPublishedToCallerForWriting = view.FindPublication(volume) is { ReadOnly: false };
        if (view.IsVolumeHost && !isPublishedToCallerForWriting)
        {
            // Without the publication, the host needs ordinary access to the volume.
            view.Require(VolumeAccess.Use, key.Pool, key.Id, "write to this volume");
        }
    }

    /// <summary>
    /// Only the hosts to which a volume is published may change its content. Other clients may still lock it for work
    /// that preserves the content, such as a flatten job.
    /// </summary>
    private static void RequireNotPublishedToOthers(CatalogView view, CatalogVolume volume, NamespaceAcquire command)
    {
        bool isPublishedToCaller = view.FindPublication(volume) is not null;
        bool isPublishedOnlyToOthers = !isPublishedToCaller && view.GetPublications(volume).Any();
        if (isPublishedOnlyToOthers && !command.PreservesContent)
        {
            throw new VolumeRefusedException(
                ErrorCode.VolumeInUse,
                $"cannot write to volume '{view.GetPath(volume)}': {view.DescribePublications(volume)}"
            );
        }
    }

    /// <summary>
    /// Requires that the lock is free or can be taken over. A takeover is normally allowed. It is restricted for a
    /// flatten job, which preserves the content, and for a volume with a strict lock.
    /// </summary>
    private static void RequireLockAvailable(CatalogEditor editor, CatalogVolume volume, NamespaceAcquire command)
    {
        bool isLocked = !editor.GetLock(volume).Writers.IsEmpty;
        if (!isLocked)
        {
            return;
        }

        if (command.PreservesContent)
        {
            RequireNoLiveOwner(editor, volume, command);
        }
        else if (volume.Record.StrictLock)
        {
            RequireStrictLockAvailable(editor, volume, command);
        }
    }

    /// <summary>
    /// A flatten job never takes the lock from a live writer, because that writer can flatten the volume in the
    /// background.
    /// </summary>
    private static void RequireNoLiveOwner(CatalogEditor editor, CatalogVolume volume, NamespaceAcquire command)
    {
        editor.RequireKnownUsers(volume.Pool);

        Attachment[] owners = FindLiveOwners(editor, volume, command);
        if (owners.Length > 0)
        {
            throw new VolumeRefusedException(
                ErrorCode.VolumeInUse,
                $"volume '{editor.GetPath(volume)}' is open for writing on {CatalogView.FormatUsers(owners)}"
            );
        }
    }

    /// <summary>A strict lock can be taken from a job, but not from any other live writer.</summary>
    private static void RequireStrictLockAvailable(CatalogEditor editor, CatalogVolume volume, NamespaceAcquire command)
    {
        editor.RequireKnownOwners(volume);

        Attachment[] owners = FindLiveOwners(editor, volume, command);
        if (owners.Any(static h => !h.RunsJob))
        {
            string path = editor.GetPath(volume);
            throw new VolumeRefusedException(
                ErrorCode.VolumeInUse,
                $"volume '{path}' has a strict lock, which is held by {CatalogView.FormatUsers(owners)}; "
                    + $"stop that client, or run 'cairn volume break-lock {path}'"
            );
        }
    }

    /// <summary>
    /// Takes a volume's write lock from its owners, and drops their handles. If the volume is not locked, this instead
    /// readmits the clients that were refused because their cached data may be stale.
    /// </summary>
    /// <returns>The result message.</returns>
    private static string BreakWriteLock(CatalogEditor editor, CatalogVolume volume)
    {
        string path = editor.GetPath(volume);
        NamespaceState writeLock = editor.GetLock(volume);

        AllowResumingAtPath(editor, volume, path);
        if (writeLock.Writers.IsEmpty)
        {
            ReadmitClientsOfFormerServers(editor, volume, writeLock);
            return $"volume '{path}' was not locked; fenced clients can write again once they have been restarted";
        }

        editor.FenceWriters(volume, static _ => true);
        DropFencedHandles(editor, volume, writeLock, h => AttachmentProjection.IsOwner(writeLock, h));
        return $"broke the lock on volume '{path}'";
    }

    /// <summary>
    /// A client that resumes is refused if its server has exported another volume under this path before. Removing the
    /// path from the handles of all other volumes lifts that refusal.
    /// </summary>
    private static void AllowResumingAtPath(CatalogEditor editor, CatalogVolume volume, string path) =>
        LegacyHandles.ForgetExportName(editor, volume, path, isSelected: static _ => true);

    /// <summary>
    /// Allows the clients of former servers to reconnect. Only the caller can judge whether those clients know what has
    /// been written since.
    /// </summary>
    private static void ReadmitClientsOfFormerServers(CatalogEditor editor, CatalogVolume volume, NamespaceState state)
    {
        editor.DropHandles(volume, static h => h.Unattended && h.Endpoint.Length > 0);
        if (!state.IsEmpty)
        {
            editor.SetLock(state with { PreviousServers = state.PreviousServers.RemoveAll(static s => s.IsTakenOver) });
        }
    }

    /// <summary>
    /// Fences the selected writers and drops the selected handles. The reply counts the evicted handles, so that the
    /// caller waits for their leases to expire.
    /// </summary>
    private static void Evict(
        CatalogEditor editor,
        CatalogVolume volume,
        Func<Attachment, bool> isEvictedHandle,
        Func<NamespaceWriter, bool> isEvictedWriter
    )
    {
        NamespaceState lockBeforeFence = editor.GetLock(volume);
        editor.Reply.Evicted = (uint)editor.GetUsers(volume).Count(isEvictedHandle);
        editor.CountBrokenLock(volume);
        editor.FenceWriters(volume, isEvictedWriter);
        editor.FenceReaders(volume);
        DropFencedHandles(editor, volume, lockBeforeFence, isEvictedHandle);
    }

    /// <summary>
    /// Invalidates the handles that a host or entity has on a volume, and takes the lock away from it.
    /// </summary>
    /// <returns>The result message.</returns>
    private static string FenceHost(CatalogEditor editor, CatalogVolume volume, string host)
    {
        editor.Require(VolumeAccess.Manage, volume.Pool, volume.Record.Id, "fence a host");
        string path = editor.GetPath(volume);

        // A handle on a snapshot is affected only if it owns that (temporary) snapshot.
        bool IsToBeFenced(Attachment handle)
        {
            bool isOnHost = handle.Client.Host == host || handle.Entity == host;
            return isOnHost && (handle.Snapshot == 0 || handle.OwnsSnapshot);
        }

        ulong validFrom = GetValidFromAfterFence(volume, host);
        RequireNoBystanders(editor, volume, host, validFrom, IsToBeFenced);

        volume = AddFence(editor, volume, host, validFrom);
        Evict(editor, volume, IsToBeFenced, w => w.Host == host || w.Entity == host);
        return $"fenced {host} from volume '{path}' ({editor.Reply.Evicted} open handle(s))";
    }

    /// <summary>
    /// Refuses to fence a host (to invalidate its open handles) if that would invalidate those of other hosts too. A
    /// volume records a limited number of fences. To make room, the oldest is replaced by a cutoff for all hosts.
    /// </summary>
    /// <param name="cutoffVersion">The fence invalidates the older handles on the current content.</param>
    private static void RequireNoBystanders(
        CatalogView view,
        CatalogVolume volume,
        string host,
        ulong cutoffVersion,
        Func<Attachment, bool> isToBeFenced
    )
    {
        Attachment[] bystanders = [.. volume.Attended.Where(h => IsCutOff(h, cutoffVersion) && !isToBeFenced(h))];
        if (bystanders.Length > 0)
        {
            string path = view.GetPath(volume);
            throw new VolumeRefusedException(
                ErrorCode.LimitExceeded,
                $"cannot fence {host} from volume '{path}': {MaxFences} other hosts have been fenced "
                    + $"since it was opened on {CatalogView.FormatUsers(bystanders)}; close and reopen it there first"
            );
        }
    }

    /// <summary>Whether a cutoff invalidates a handle. It does not apply to handles on snapshots.</summary>
    private static bool IsCutOff(Attachment handle, ulong cutoffVersion) =>
        handle.Snapshot == 0 && handle.OpenedVersion < cutoffVersion;

    /// <summary>
    /// Returns the <see cref="VolumeRecord.ValidFrom"/> that the volume needs after a host is fenced. If the list of
    /// fences is full, its oldest fence is dropped and applied to all hosts, so that its handles stay invalid.
    /// </summary>
    private static ulong GetValidFromAfterFence(CatalogVolume volume, string host)
    {
        HostFence[] others = [.. volume.Record.Fences.Where(fence => fence.Host != host)];
        if (others.Length < MaxFences)
        {
            return volume.Record.ValidFrom;
        }

        HostFence dropped = others[^MaxFences];
        return Math.Max(volume.Record.ValidFrom, dropped.Version);
    }

    /// <summary>
    /// Invalidates the handles that a host has opened so far. The fence replaces any earlier one of that host.
    /// </summary>
    private static CatalogVolume AddFence(CatalogEditor editor, CatalogVolume volume, string host, ulong validFrom)
    {
        return editor.Update(volume, record =>
        {
            HostFence[] kept = [.. record.Fences.Where(fence => fence.Host != host).TakeLast(MaxFences - 1)];
            record.ValidFrom = validFrom;
            record.Fences.Clear();
            record.Fences.AddRange(kept);
            record.Fences.Add(new HostFence { Host = host, Version = record.Version });
        });
    }

    /// <summary>
    /// Drops the selected handles. If one of them owned the lock, a tombstone records when the lock was broken, so that
    /// later commands wait for that owner's lease too (see <see cref="LegacyCatalogEdits.CountBrokenLock"/>).
    /// </summary>
    /// <param name="lockBeforeFence">The lock before it was broken.</param>
    private static void DropFencedHandles(
        CatalogEditor editor,
        CatalogVolume volume,
        NamespaceState lockBeforeFence,
        Func<Attachment, bool> isFenced
    )
    {
        Attachment? owner = volume.Attended.FirstOrDefault(h =>
            isFenced(h) && AttachmentProjection.IsOwner(lockBeforeFence, h)
        );
        volume = editor.DropHandles(volume, isFenced, mayReconnect: true);
        if (owner is not null)
        {
            Attachment tombstone = new(owner)
            {
                Unattended = true,
                Endpoint = "",
                SinceUnixMs = editor.Draft.ClockMs,
            };
            editor.Put(volume with { Attachments = [tombstone, .. volume.Attachments] });
        }
    }

    /// <summary>
    /// Returns the writable handles of the lock holders that the caller would displace. It excludes the caller itself,
    /// its dead predecessor at the same endpoint, and the holders that would share the lock with it.
    /// </summary>
    private static Attachment[] FindLiveOwners(CatalogView view, CatalogVolume volume, NamespaceAcquire command)
    {
        NamespaceState state = view.GetLock(volume);
        List<Attachment> owners = [];
        foreach (Attachment handle in view.GetUsers(volume))
        {
            NamespaceWriter? writer = state.FindWriter(handle.Entity, handle.Client.Id);
            if (!handle.Writable || writer is null)
            {
                continue;
            }

            bool isCaller = writer.Matches(command.Entity, command.Incarnation);
            bool isPredecessor = writer.HasEndpoint(command.Endpoint);
            bool sharesLock = command.KeepWriters && writer.IsShared;
            if (!isCaller && !isPredecessor && !sharesLock)
            {
                owners.Add(handle);
            }
        }

        return [.. owners];
    }
}
