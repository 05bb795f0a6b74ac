using Cairn.Objects;

namespace Cairn.Messaging.DataPlane.Wire;

/// <summary>Converts between <see cref="ObjectId"/> and <c>ObjectName</c>.</summary>
internal static class ObjectNameCodec
{
    public static void Write(ProtoWriter writer, int field, ObjectId id, long pool)
    {
        int mark = writer.BeginMessage(field);
        writer.WriteString(1, id.Namespace);
        writer.WriteString(2, id.Name);
        if (id.Snapshot != ObjectId.Head)
        {
            writer.WriteFixed64WithPresence(3, id.Snapshot);
        }

        if (id.Pool != pool)
        {
            writer.WriteVarint(4, (ulong)id.Pool);
        }

        if (id.Name.Length == 0)
        {
            writer.WriteVarint(5, id.Hash);
        }

        writer.EndMessage(mark);
    }

    /// <param name="pool">The pool to use if the name does not specify one.</param>
    public static ObjectId Read(ReadOnlySpan<byte> bytes, long pool)
    {
        string nspace = "",
            name = "";
        ulong snapshot = ObjectId.Head;
        uint hash = 0;
        ProtoReader reader = new(bytes);
        while (reader.MoveNext())
        {
            switch (reader.Field)
            {
                case 1:
                    nspace = reader.ReadString();
                    break;
                case 2:
                    name = reader.ReadString();
                    break;
                case 3:
                    snapshot = reader.ReadFixed64();
                    break;
                case 4:
                    pool = (long)reader.ReadVarint();
                    break;
                case 5:
                    hash = reader.ReadUInt32();
                    break;
                default:
                    reader.Skip();
                    break;
            }
        }

        return name.Length == 0 && hash != 0
            ? ObjectId.CreateCursorBefore(pool, hash)
            : new ObjectId(pool, nspace, name, snapshot);
    }
}
