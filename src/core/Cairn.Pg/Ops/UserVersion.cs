using System.Buffers;
using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Binary;
using Cairn.Objects.Transactions;

namespace Cairn.Pg.Ops;

/// <summary>
/// The version that clients see: that of the object's last write. Snapshot trimming, locks and watches must advance the
/// stored version, because recovery compares it. They record the user version in a hidden xattr, which recovery, scrub
/// and cloning treat like any other.
/// </summary>
/// <remarks>
/// The xattr holds the stored version that it applies to, and then the user version, so a later write need not remove
/// it. Source: Ceph, <c>object_info_t::user_version</c>.
/// </remarks>
internal static class UserVersion
{
    /// <summary>The name of the xattr. Clients cannot use an empty name.</summary>
    public const string Xattr = "";

    /// <param name="id">The object's head or one of its clones.</param>
    public static Eversion Get(IObjectCatalog catalog, PgId pg, ObjectId id, in ObjectStat stat)
    {
        byte[]? value = catalog.GetXattr(pg, id, Xattr);
        if (value is null)
        {
            return stat.Version;
        }

        // If the object has been written since the xattr was set, the xattr no longer applies.
        var reader = new ByteReader(value);
        Eversion appliesTo = Read(ref reader);
        if (appliesTo != stat.Version)
        {
            return stat.Version;
        }

        return Read(ref reader);
    }

    /// <summary>
    /// Creates the change that keeps the object's user version when its stored version becomes <paramref name="next"/>.
    /// </summary>
    public static SetXattr Preserve(IObjectCatalog catalog, PgId pg, ObjectId id, in ObjectStat stat, Eversion next)
    {
        Eversion userVersion = Get(catalog, pg, id, stat);

        var value = new ArrayBufferWriter<byte>();
        var writer = new ByteWriter(value);
        Write(writer, next);
        Write(writer, userVersion);
        return new SetXattr(id, Xattr, value.WrittenMemory);
    }

    private static Eversion Read(ref ByteReader reader)
    {
        var epoch = new Epoch(reader.ReadVarUInt32());
        ulong version = reader.ReadVarUInt();
        return new Eversion(epoch, version);
    }

    private static void Write(ByteWriter writer, Eversion version)
    {
        writer.WriteVarUInt(version.Epoch.Value);
        writer.WriteVarUInt(version.Version);
    }
}
