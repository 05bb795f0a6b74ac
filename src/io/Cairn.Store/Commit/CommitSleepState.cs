namespace Cairn.Store.Commit;

/// <summary>What the commit thread waits for.</summary>
internal enum CommitSleepState
{
    /// <summary>Not waiting. The thread will check the queue before it sleeps again.</summary>
    Awake,

    /// <summary>Waiting for the end of a <see cref="NotificationRound"/> or of the notifier's commit.</summary>
    Standby,

    /// <summary>Waiting for work, for at most the ring poll interval.</summary>
    TimedWait,

    /// <summary>Waiting for work, with a longer timeout or none.</summary>
    IndefiniteWait,
}
