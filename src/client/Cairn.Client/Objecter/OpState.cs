namespace Cairn.Client.Objecter;

/// <summary>Where an operation is between its submission and its answer.</summary>
internal enum OpState
{
    /// <summary>It waits for room in the budget, behind others of this client.</summary>
    Queued,

    /// <summary>According to the newest map no OSD can serve it, so it waits for another map.</summary>
    Unserved,

    /// <summary>It was sent to its session's OSD, or will be as soon as that is connected.</summary>
    UnderWay,

    /// <summary>The OSD asked to back off from its PG or object: see <see cref="SessionBackoffs"/>.</summary>
    Held,

    /// <summary>The OSD dropped it, since it has another map: it is sent again once we have that one.</summary>
    Dropped,

    /// <summary>It was answered, timed out, cancelled or refused. Whoever set this state completes it.</summary>
    Finished,
}
