using Cairn.Common;
using Cairn.Maps.Auth;
using Cairn.Maps.Volumes;
using Cairn.Monitor.State.Attachments;

namespace Cairn.Monitor.State.Volumes;

/// <summary>
/// Answers the heartbeat of a client process on the leader. The process reports its handles, and the reply has a status
/// for each that is not both valid and unchanged. A regular heartbeat also keeps the handles alive. A confirmation only
/// checks the handles that it lists.
/// </summary>
internal sealed class VolumeHeartbeatHandler(VolumeSessionTracker sessions, VolumeLoadTracker loads)
{
    private const int MaxReasonLength = 300;

    /// <summary>A reply takes no more volume records once they have reached this size.</summary>
    private const int MaxRecordBytes = 1 << 20;

    /// <summary>
    /// Checks each handle (open volume) that a client process reports, and returns a status for those that need its
    /// attention. A regular heartbeat also records the load, keeps the handles alive, and returns those that the
    /// catalog lists for the process but the heartbeat omits.
    /// </summary>
    public VolumeReply Answer(CatalogView view, VolumeCommand command, long nowMs)
    {
        VolumeSession session = new(view.Entity, command.Client.Id);
        IEnumerable<HandleReport> reports = command.Heartbeat.Handles.Where(static h => h.Volume is not null);
        ReportedHandle[] handles = [.. reports.Select(report => Resolve(view.Catalog, session, report))];
        VolumeReply reply = CreateReply(view, handles);

        // A confirmation lists only some of the handles, so it says nothing about the others.
        if (command.Heartbeat.Confirm)
        {
            return reply;
        }

        // A handle is registered if its attachment is attended.
        ReportedHandle[] registered = [.. handles.Where(static h => h.IsRegistered)];
        foreach (ReportedHandle handle in registered)
        {
            loads.Record(handle.Key, session, handle.Report.Number, handle.Report.Load, nowMs);
        }

        if (view.Catalog.Sessions.ContainsKey(session))
        {
            sessions.RecordHeartbeat(session, GetWaitReasons(registered), nowMs);
            reply.Handles.AddRange(FindUnreportedHandles(view.Catalog, session, command.Heartbeat));
        }

        return reply;
    }

    /// <summary>Creates a reply with a status for each handle that is not both valid and up to date.</summary>
    private static VolumeReply CreateReply(CatalogView view, ReportedHandle[] handles)
    {
        VolumeReply reply = new() { VerifiedEpoch = view.Map.Epoch.Value };
        long recordBytes = 0;
        foreach (ReportedHandle handle in handles)
        {
            bool isReplyFull = recordBytes >= MaxRecordBytes;
            HandleStatus? status = FindProblem(view, handle) ?? CheckForUpdate(handle, isReplyFull);
            if (status is not null)
            {
                status.Number = handle.Report.Number;
                reply.Handles.Add(status);
                recordBytes += GetRecordBytes(status);
            }
        }

        return reply;
    }

    /// <summary>Returns why the process's I/O is blocked, for each volume on which it is.</summary>
    private static Dictionary<VolumeKey, string> GetWaitReasons(ReportedHandle[] handles)
    {
        Dictionary<VolumeKey, string> waitReasons = [];
        foreach (ReportedHandle handle in handles.Where(static h => h.Report.WaitReason.Length > 0))
        {
            waitReasons[handle.Key] = Sanitize(handle.Report.WaitReason);
        }

        return waitReasons;
    }

    private static ReportedHandle Resolve(VolumeCatalog catalog, VolumeSession session, HandleReport report)
    {
        // A handle on the current content follows its volume to another pool, but a handle on a snapshot does not.
        VolumeKey key = new(report.Volume.Pool, report.Volume.Id);
        if (report.Snapshot == 0)
        {
            key = catalog.Follow(key);
        }

        CatalogVolume? volume = catalog.Find(key);
        Attachment? attachment = volume?.Attachments.FirstOrDefault(a =>
            a.Number == report.Number && VolumeSession.Of(a) == session
        );
        VolumeMovePace? pace = report.Snapshot == 0 ? volume?.Pace : null;
        return new ReportedHandle(report, key, volume, pace, attachment);
    }

    /// <summary>
    /// Finds what keeps a client from using a volume that it reports as open. <c>Invalid</c> ends its handle for good,
    /// <c>Unknown</c> makes it ask again later, and <c>Unregistered</c> makes it add the handle to the catalog again.
    /// </summary>
    /// <returns>The problem, or null if there is none.</returns>
    private static HandleStatus? FindProblem(CatalogView view, in ReportedHandle handle)
    {
        // Until the pool's catalog has been loaded, a missing volume proves nothing.
        if (view.IsLoading(handle.Key.Pool))
        {
            return new HandleStatus { Unknown = true };
        }

        // A volume that seems to have been removed may have been moved to a pool that is still being loaded.
        bool seemsRemoved = handle.Volume?.Record is not { Trash: null };
        if (seemsRemoved && view.Map.Pools.Keys.Any(view.IsLoading))
        {
            return new HandleStatus { Unknown = true };
        }

        // A registered handle has an attended attachment. Any other would be added, which requires access.
        if (!handle.IsRegistered && IsDenied(view, handle))
        {
            return CreateDeniedStatus(view);
        }

        HandleReport report = handle.Report;
        string? reason = AttachHandler.GetRevocation(
            view,
            handle.Volume,
            handle.Attachment,
            report.Snapshot,
            report.KnownVersion
        );
        if (reason is not null)
        {
            return new HandleStatus { Invalid = reason };
        }

        // All I/O must wait while the volume is paused for its move to another pool.
        if (handle.IsPausedForMove)
        {
            return new HandleStatus { Unknown = true };
        }

        // This excludes an unregistered handle whose volume has moved, because its client must first learn where to.
        if (handle.MustRegisterAgain)
        {
            return new HandleStatus { Unregistered = true };
        }

        return null;
    }

    /// <summary>
    /// Answers a caller without access. A volume host, which can use only the volumes that are published to it, has
    /// lost the volume for good. Any other client may still be granted access.
    /// </summary>
    private static HandleStatus CreateDeniedStatus(CatalogView view) =>
        view.IsVolumeHost
            ? new HandleStatus { Invalid = $"the volume is no longer published to {view.Entity}" }
            : new HandleStatus { Unknown = true };

    /// <summary>Whether the volume's pool exists, and the caller has no access to the volume.</summary>
    private static bool IsDenied(CatalogView view, in ReportedHandle handle) =>
        view.Map.Pools.ContainsKey(handle.Key.Pool)
        && !view.Allows(VolumeAccess.Read, handle.Key.Pool, handle.Key.Id)
        && view.FindPublication(handle.Volume) is null;

    /// <summary>
    /// Builds the status that carries a volume's record to a client whose copy is outdated, or whose volume is being
    /// moved.
    /// </summary>
    /// <returns>The status that brings a valid handle up to date, or null if it is up to date.</returns>
    private static HandleStatus? CheckForUpdate(in ReportedHandle handle, bool isReplyFull)
    {
        Invariant.Require(handle.Volume is not null, "the volume of a valid handle must exist");

        // A pace, which throttles the clients, exists only during a move. HasMoved means that a move has completed.
        VolumeRecord record = handle.Volume.Record;
        bool isBeingMoved = handle.Pace is not null;
        if (record.Version == handle.Report.KnownVersion && !isBeingMoved)
        {
            return null;
        }

        // Unknown makes the client ask about this handle again in its next heartbeat.
        if (isReplyFull)
        {
            return new HandleStatus { Unknown = true };
        }

        if (handle.HasMoved)
        {
            VolumeState moved = new() { Pool = handle.Key.Pool, Record = record };
            return new HandleStatus { Moved = moved, Pace = handle.Pace };
        }

        return new HandleStatus { Record = record, Pace = handle.Pace };
    }

    private static int GetRecordBytes(HandleStatus status)
    {
        VolumeRecord? record = status.Record ?? status.Moved?.Record;
        return record?.CalculateSize() ?? 0;
    }

    private static string Sanitize(string waitReason) =>
        string.Concat(waitReason.Where(static c => !char.IsControl(c)).Take(MaxReasonLength));

    /// <summary>
    /// Finds the handles that the process has in the catalog but did not report. It should close them.
    /// </summary>
    private static IEnumerable<HandleStatus> FindUnreportedHandles(
        VolumeCatalog catalog,
        VolumeSession session,
        VolumeHeartbeat heartbeat
    )
    {
        HashSet<ulong> reported = [.. heartbeat.Handles.Select(static h => h.Number)];
        foreach (VolumeKey key in catalog.Sessions[session])
        {
            foreach (Attachment handle in catalog.Find(key)!.Attended)
            {
                if (VolumeSession.Of(handle) == session && !reported.Contains(handle.Number))
                {
                    VolumeTarget volume = new() { Pool = key.Pool, Id = key.Id };
                    yield return new HandleStatus { Number = handle.Number, Stray = volume };
                }
            }
        }
    }

    /// <summary>A handle that a process has reported, with what the catalog knows about it.</summary>
    /// <param name="Key">The present key of its volume.</param>
    /// <param name="Volume">The volume, or null if it is not in the catalog.</param>
    /// <param name="Pace">The restrictions that a move puts on the handle, or null.</param>
    /// <param name="Attachment">Its attachment, or null if the catalog has none.</param>
    private readonly record struct ReportedHandle(
        HandleReport Report,
        VolumeKey Key,
        CatalogVolume? Volume,
        VolumeMovePace? Pace,
        Attachment? Attachment
    )
    {
        public bool IsRegistered => Attachment is { Unattended: false };

        public bool HasMoved => Key.Id != Report.Volume.Id;

        public bool IsPausedForMove => Pace is { Paused: true };

        /// <summary>If the volume has moved, the client must learn its new location before it can register.</summary>
        public bool MustRegisterAgain => !IsRegistered && !HasMoved;
    }
}
