using Cairn.Objects;
using Cairn.Pg.Log;
using Cairn.Pg.Messages;

namespace Cairn.Pg.Recovery;

/// <summary>What a push can build on.</summary>
/// <param name="Version">The version of the object that the receivers have; zero if they have none.</param>
/// <param name="ProtocolVersion">The lowest <see cref="PgProtocol"/> version among the receivers.</param>
internal readonly record struct DeltaBase(Eversion Version, uint ProtocolVersion)
{
    /// <summary>Returns the logged changes between two versions, in as much detail as the receivers understand.</summary>
    public ObjectChanges GetChanges(PgContext pg, ObjectId id, Eversion older, Eversion newer)
    {
        ObjectChanges changes = older == Eversion.Zero ? ObjectChanges.All : pg.Log.GetChangesBetween(id, older, newer);
        return ProtocolVersion >= PgProtocol.OmapDelta ? changes : changes.WithOmapKeys(null);
    }
}
