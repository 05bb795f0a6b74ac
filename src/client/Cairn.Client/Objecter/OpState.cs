namespace Cairn.Client.Objecter;

/// <summary>The state of an operation between its submission and its reply.</summary>
internal enum OpState
{
    /// <summary>Waiting for capacity in the budget, behind this client's other operations.</summary>
    Queued,

    /// <summary>No OSD can serve it according to the latest map, so it is waiting for another map.</summary>
    WaitingForMap,

    /// <summary>Sent to its session's OSD, or will be as soon as the session is connected.</summary>
    Sent,

    /// <summary>The OSD requested a backoff for its PG or object. See <see cref="SessionBackoffs"/>.</summary>
    Held,

    /// <summary>
    /// Dropped by the OSD, which has a different map or has not accepted the preceding write. It is resent once the
    /// client has the OSD's map.
    /// </summary>
    Dropped,

    /// <summary>
    /// Completed, timed out, canceled or rejected. The code that set this state completes the operation.
    /// </summary>
    Finished,
}
