using Cairn.Messaging.Wire;
using Cairn.Objects;

namespace Cairn.Messaging.DataPlane.Wire;

/// <summary>Converts between <see cref="ObjectId"/> and <c>ObjectName</c>.</summary>
internal static class ObjectNameCodec
{
    /// <summary>Writes an object's name. Its pool is omitted if it equals <paramref name="pool"/>.</summary>
    public static void Write(ProtoWriter writer, int field, ObjectId id, long pool)
    {
        int mark = writer.BeginMessage(field);
        writer.WriteString(ObjectName.NamespaceFieldNumber, id.Namespace);
        writer.WriteString(ObjectName.NameFieldNumber, id.Name);
        if (id.Snapshot != ObjectId.Head)
        {
            writer.WriteFixed64WithPresence(ObjectName.SnapshotFieldNumber, id.Snapshot);
        }

        if (id.Pool != pool)
        {
            writer.WriteVarint(ObjectName.PoolFieldNumber, (ulong)id.Pool);
        }

        // An ID without a name is a listing cursor, whose position is given by its hash.
        if (id.Name.Length == 0)
        {
            writer.WriteVarint(ObjectName.HashFieldNumber, id.Hash);
        }

        writer.EndMessage(mark);
    }

    /// <summary>Decodes an object's name, or a listing cursor.</summary>
    /// <param name="pool">The pool to use if the name does not specify one.</param>
    public static ObjectId Read(ReadOnlySpan<byte> bytes, long pool)
    {
        string namespaceName = "";
        string name = "";
        ulong snapshot = ObjectId.Head;
        uint hash = 0;

        ProtoReader reader = new(bytes);
        while (reader.MoveNext())
        {
            switch (reader.Field)
            {
                case ObjectName.NamespaceFieldNumber:
                    namespaceName = reader.ReadString();
                    break;
                case ObjectName.NameFieldNumber:
                    name = reader.ReadString();
                    break;
                case ObjectName.SnapshotFieldNumber:
                    snapshot = reader.ReadFixed64();
                    break;
                case ObjectName.PoolFieldNumber:
                    pool = (long)reader.ReadVarint();
                    break;
                case ObjectName.HashFieldNumber:
                    hash = reader.ReadUInt32();
                    break;
                default:
                    reader.Skip();
                    break;
            }
        }

        // An ID without a name is a listing cursor: the position before all objects with its hash, which may be 0.
        if (name.Length == 0)
        {
            return ObjectId.CreateCursorBefore(pool, hash);
        }

        return new ObjectId(pool, namespaceName, name, snapshot);
    }
}
