using Cairn.Maps.Volumes;
using Cairn.Monitor.State.Wire;

namespace Cairn.Monitor.State.Volumes;

/// <summary>
/// Tracks when each process that has volumes open last sent a heartbeat, and finds those whose handles have expired.
/// The state is volatile. A new leader counts every process as just seen, so losing the state only delays an expiry.
/// </summary>
internal sealed class VolumeSessionTracker
{
    /// <summary>
    /// If this monitor was suspended or was not the leader for this long, missing heartbeats do not imply dead clients.
    /// </summary>
    private const long MaxTickGapMs = 3_000;

    /// <summary>
    /// Bounds the volumes on which one entity's handles expire in one entry, during which no other command is applied.
    /// </summary>
    private const int MaxExpiringVolumesPerEntity = 200;

    private readonly SortedDictionary<VolumeSession, SessionState> _sessions = [];

    /// <summary>The numbers of the handles that ran jobs at the last evaluation.</summary>
    private ILookup<VolumeSession, ulong> _jobHandlesBySession = Array
        .Empty<ulong>()
        .ToLookup(static _ => default(VolumeSession));

    private long _lastTickMs = long.MinValue / 2;

    /// <param name="waitReasons">Why the I/O of the process is blocked, for each volume on which it is.</param>
    public void RecordHeartbeat(VolumeSession session, Dictionary<VolumeKey, string> waitReasons, long nowMs) =>
        _sessions[session] = new SessionState(nowMs, waitReasons);

    /// <inheritdoc cref="VolumeService.GetBlockedVolumes"/>
    public IReadOnlyList<(VolumeKey Volume, string Reason)> GetBlockedVolumes()
    {
        List<(VolumeKey Volume, string Reason)> blocked = [];
        foreach ((VolumeSession session, SessionState state) in _sessions)
        {
            foreach ((VolumeKey volume, string reason) in state.WaitReasons)
            {
                blocked.Add((volume, $"{session.Entity}: {reason}"));
            }
        }

        return blocked;
    }

    /// <summary>Returns why the I/O of a process that has the volume open is blocked, or an empty string.</summary>
    public string GetWaitReason(CatalogVolume volume)
    {
        foreach (Attachment handle in volume.Attended)
        {
            SessionState? state = _sessions.GetValueOrDefault(VolumeSession.Of(handle));
            if (state is not null && state.WaitReasons.TryGetValue(volume.Key, out string? reason))
            {
                return reason;
            }
        }

        return "";
    }

    /// <summary>
    /// Brings the sessions up to date with the catalog, and returns those whose handles have expired.
    /// </summary>
    public List<HandlesExpired> Tick(VolumeCatalog catalog, long nowMs)
    {
        bool hasGap = nowMs - _lastTickMs > MaxTickGapMs;
        _lastTickMs = nowMs;
        if (hasGap)
        {
            _sessions.Clear();
        }

        RemoveEndedSessions(catalog);
        RecordNewSessionsAndJobs(catalog, nowMs);
        return FindExpired(catalog, nowMs);
    }

    /// <summary>Returns the numbers of the handles that run jobs, by session.</summary>
    private static ILookup<VolumeSession, ulong> FindJobs(VolumeCatalog catalog)
    {
        IEnumerable<CatalogVolume> unsettled = catalog.Pools.Values.SelectMany(static pool =>
            pool.Unsettled.Select(id => pool.Volumes[id])
        );
        return unsettled
            .SelectMany(static volume => volume.Attended)
            .Where(static h => h.RunsJob)
            .ToLookup(VolumeSession.Of, static h => h.Number);
    }

    private void RemoveEndedSessions(VolumeCatalog catalog)
    {
        VolumeSession[] ended = [.. _sessions.Keys.Where(session => !catalog.Sessions.ContainsKey(session))];
        foreach (VolumeSession session in ended)
        {
            _sessions.Remove(session);
        }
    }

    /// <summary>
    /// Counts a client process as seen now if it is new or has started a job since the previous tick.
    /// </summary>
    private void RecordNewSessionsAndJobs(VolumeCatalog catalog, long nowMs)
    {
        // Each job is identified by the handle that runs it, so a handle that the previous tick did not see is a new
        // job.
        ILookup<VolumeSession, ulong> previousJobs = _jobHandlesBySession;
        _jobHandlesBySession = FindJobs(catalog);
        foreach (VolumeSession session in catalog.Sessions.Keys)
        {
            if (!_sessions.TryGetValue(session, out SessionState? state))
            {
                _sessions.Add(session, new SessionState(nowMs, WaitReasons: []));
                continue;
            }

            // A process that closes its handles quickly may never send a heartbeat, so its SeenMs can be old. Without
            // this update, its new job could time out at once.
            bool hasNewJob = _jobHandlesBySession[session].Except(previousJobs[session]).Any();
            if (hasNewJob)
            {
                _sessions[session] = state with { SeenMs = nowMs };
            }
        }
    }

    /// <summary>
    /// Returns the processes that have been silent for too long. A process that runs a job times out sooner, but loses
    /// only its job handles until the full session timeout has passed.
    /// </summary>
    private List<HandlesExpired> FindExpired(VolumeCatalog catalog, long nowMs)
    {
        List<HandlesExpired> expiries = [];
        Dictionary<string, int> expiringVolumesByEntity = [];
        foreach ((VolumeSession session, var volumes) in catalog.Sessions)
        {
            long silentMs = nowMs - _sessions[session].SeenMs;
            bool runsJob = _jobHandlesBySession.Contains(session);
            long timeoutMs = runsJob ? VolumeService.JobTimeoutMs : VolumeService.SessionTimeoutMs;
            if (silentMs <= timeoutMs)
            {
                continue;
            }

            // Expiring handles blocks other commands, so the volumes per tick are limited for each entity (a client
            // identity, which may have many processes). Its remaining sessions expire in a later tick.
            int alreadyExpiring = expiringVolumesByEntity.GetValueOrDefault(session.Entity);
            if (alreadyExpiring >= MaxExpiringVolumesPerEntity)
            {
                continue;
            }

            expiringVolumesByEntity[session.Entity] = alreadyExpiring + volumes.Count;
            HandlesExpired expired = new()
            {
                Entity = session.Entity,
                Client = session.Client,
                JobsOnly = silentMs <= VolumeService.SessionTimeoutMs,
            };
            expiries.Add(expired);
        }

        return expiries;
    }

    private sealed record SessionState(long SeenMs, Dictionary<VolumeKey, string> WaitReasons);
}
