using System.Buffers;
using Cairn.Common;
using Cairn.Objects;
using Cairn.Objects.Binary;
using Cairn.Objects.Transactions;
using Cairn.Pg.Storage;

namespace Cairn.Pg.Recovery;

/// <summary>
/// Tracks the hidden objects in which new copies are assembled, so that the local copy survives an interrupted
/// transfer. A complete temporary copy replaces the local one in a single transaction.
/// </summary>
/// <remarks>
/// Listings omit temporary copies, so each is recorded in the PG's metadata, by the same transactions that create and
/// remove it. One that a crash or an abandoned transfer leaves behind is discarded when the object is transferred
/// again, when the PG becomes clean, or at the end of the interval. A split, which could move it to another PG, ends
/// the interval first.
/// </remarks>
internal sealed class TempCopies(PgContext pg)
{
    /// <summary>The objects that have a temporary copy.</summary>
    private readonly SortedSet<ObjectId> _objects = [];

    /// <summary>Finds the temporary copies that a stored PG had when the OSD stopped.</summary>
    public static TempCopies Load(PgContext pg)
    {
        var temp = new TempCopies(pg);
        foreach ((_, byte[] value) in pg.Catalog.ListMeta(pg.Id, MetaKeys.AllTemp.From, MetaKeys.AllTemp.To))
        {
            var reader = new ByteReader(value);
            temp._objects.Add(PgCodec.ReadObjectId(ref reader));
        }

        return temp;
    }

    public bool Contains(ObjectId id) => _objects.Contains(id);

    /// <summary>Records that the transaction creates a temporary copy of an object that has none.</summary>
    public void Begin(ObjectId id, StoreTransaction transaction)
    {
        bool isNew = _objects.Add(id);
        Invariant.Require(isNew, $"{id} already has a temporary copy");

        var value = new ArrayBufferWriter<byte>();
        PgCodec.Write(new ByteWriter(value), id);
        transaction.Add(new SetMeta(MetaKeys.GetTempKey(id), value.WrittenMemory));
    }

    /// <summary>Replaces an object and its clones with its temporary copy.</summary>
    public void Commit(ObjectId id, StoreTransaction transaction)
    {
        bool wasTemp = _objects.Remove(id);
        Invariant.Require(wasTemp, $"{id} has no temporary copy");

        transaction.Add(new RenameObject(id.TempId, id));
        transaction.Add(new RemoveMeta(MetaKeys.GetTempKey(id)));
    }

    /// <summary>Removes an object's temporary copy, if it has one.</summary>
    public void Discard(ObjectId id, StoreTransaction transaction)
    {
        if (_objects.Remove(id))
        {
            transaction.Add(new RemoveObject(id.TempId));
            transaction.Add(new RemoveMeta(MetaKeys.GetTempKey(id)));
        }
    }

    public void DiscardAll()
    {
        if (_objects.Count == 0)
        {
            return;
        }

        var transaction = new StoreTransaction();
        foreach (ObjectId id in _objects.ToArray())
        {
            Discard(id, transaction);
        }

        pg.Durability.Persist(transaction, callback: null);
    }
}
