namespace Cairn.Store.Commit;

/// <summary>How far the <see cref="CommitQueue"/> has shut down.</summary>
internal enum CommitLifecycle
{
    Open,

    /// <summary>The store is closing or has failed, and the commit thread has not exited yet.</summary>
    Stopping,

    /// <summary>The commit thread has exited, so new transactions are rejected.</summary>
    Stopped,
}
