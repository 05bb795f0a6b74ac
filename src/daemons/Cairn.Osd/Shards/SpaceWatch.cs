using Cairn.Pg;
using Cairn.Pg.Hosting;
using Cairn.Pg.Inputs;
using Cairn.Pg.Log;
using Cairn.Pg.Messages;

namespace Cairn.Osd.Shards;

/// <summary>Tells the PGs of a shard how much room the store has, and drops messages that it has no room for.</summary>
internal sealed class SpaceWatch(ShardServices services, PgRoster<PgHost> pgs)
{
    // In the second between two checks, other OSDs may send more than the store keeps free. So it is checked after this many bytes, too.
    private const long CheckBytes = 8 << 20;
    private const int SmallestBytes = 4096;

    private StoreRoom _room;
    private long _takenBytes;

    public bool IsShort => _room != StoreRoom.Enough;

    /// <summary>Asks the store how much room it has, and tells the PGs.</summary>
    /// <returns>Whether that has changed.</returns>
    public bool Check()
    {
        _takenBytes = 0;
        StoreRoom room = services.Space.Room;
        bool isNew = room != _room;
        _room = room;
        pgs.SetRoom(room);
        return isNew;
    }

    /// <summary>
    /// Accounts for data that is about to be stored. If it leaves no room for more, all PGs tell their primaries at once.
    /// </summary>
    public void Take(long bytes)
    {
        services.Space.Take(bytes);
        _takenBytes += bytes + SmallestBytes;
        if (_takenBytes >= CheckBytes && Check())
        {
            services.Shards.PostAll(TickWork.Everyone);
        }
    }

    /// <summary>
    /// Whether a message brings more data than there is room for. Its primary does not know yet that this store is full. Dropping the
    /// message is safe: the primary sends again what gets no answer.
    /// </summary>
    public bool IsTooMuch(MessageWork work)
    {
        if (work.Message is not (Push or RepOp { Entry.Kind: LogEntryKind.Modify }))
        {
            return false;
        }

        if (!services.Space.HasRoomFor(work.Data.Length + SmallestBytes, isLogged: work.Message is RepOp))
        {
            return true; // The message is resent again and again, and must not count as stored each time.
        }

        Take(work.Data.Length);
        return false;
    }
}
