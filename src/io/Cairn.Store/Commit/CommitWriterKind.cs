namespace Cairn.Store.Commit;

/// <summary>Identifies the writer of the current batch.</summary>
internal enum CommitWriterKind
{
    None,
    CommitThread,

    /// <summary>The thread that notified the waiters of the previous batch.</summary>
    Notifier,

    /// <summary>The ring of an event loop. The loop reaps the completion.</summary>
    Ring,

    /// <summary>
    /// A ring whose loop may be blocked on the store. The commit thread must reap the completion.
    /// </summary>
    UnattendedRing,
}
