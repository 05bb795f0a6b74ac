using Cairn.Objects;

namespace Cairn.Pg.Writes;

/// <summary>Observes the progress of the primary's writes.</summary>
internal interface IWriteWatcher
{
    /// <summary>The write is in the log, and on its way to the copies.</summary>
    void OnLogged(ObjectId id);

    /// <summary>Every copy has the write, and the requester has been answered.</summary>
    void OnCommitted(ObjectId id);

    /// <summary>Called after each round of commits, even an empty one, for work that waits on several writes.</summary>
    void OnAllCommitted();

    /// <summary>The interval ended before the write was committed. The next interval may or may not have it.</summary>
    void OnTakenBack(InFlightWrite write);

    /// <summary>A replica has become full. Writes that wait for an object to be recovered there can now be refused at once.</summary>
    void OnReplicaFull();
}
