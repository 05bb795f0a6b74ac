using System.Buffers;
using System.Buffers.Text;
using System.Numerics;
using Cairn.Maps;
using Cairn.Objects.Binary;
using Cairn.Objects.Operations;

namespace Cairn.Objects;

/// <summary>
/// The rest of a pool's listing. Objects are listed in the order of <see cref="ObjectId.SortHash"/>, in which each PG
/// is one range, and a split only divides a range. A position therefore stays valid when the number of PGs changes.
/// </summary>
/// <param name="From">The lowest sort hash that remains.</param>
/// <param name="To">The first sort hash after the listing.</param>
/// <param name="Name">
/// The last object that was listed with the sort hash <paramref name="From"/>, or empty if there is none.
/// </param>
public readonly record struct ListPosition(long From, long To, string Namespace = "", string Name = "")
{
    private const long HashCount = 1L << 32;
    private const byte Format = 1;

    public static ListPosition Start => new(0, HashCount);

    public bool IsAtEnd => From >= To;

    private uint Hash => ObjectId.GetSortHash((uint)From);

    /// <summary>Returns one of several parts of equal size, which together cover the rest of the listing.</summary>
    public ListPosition Slice(int index, int count) =>
        (From + ((To - From) * index / count), From + ((To - From) * (index + 1L) / count)) is var (from, to)
        && from == From
            ? this with
            {
                To = to,
            }
            : new(from, to);

    public ListPosition After(ObjectId listed) =>
        listed.SortHash >= To ? new(To, To) : new(listed.SortHash, To, listed.Namespace, listed.Name);

    public PgId GetPg(Pool pool) =>
        new(pool.Id, ObjectHash.StableMod(Hash, pool.PgNum, ObjectHash.GetPgNumMask(pool.PgNum)));

    /// <summary>Returns the cursor for the request to the PG.</summary>
    public ObjectId? GetCursor(long pool) =>
        Name.Length > 0 ? new ObjectId(pool, Namespace, Name)
        : From > 0 ? ObjectId.CreateCursorBefore(pool, Hash)
        : null;

    /// <summary>Returns the position after the PG's reply.</summary>
    /// <param name="pool">
    /// The pool in a map that is not older than the request's last attempt, because the PG may have split.
    /// </param>
    public ListPosition Advance(StepResult page, PgId pg, Pool pool)
    {
        ListPosition next =
            page.ListedTo is { } cursor ? After(cursor)
            : page.Objects is [.., var last] ? After(last)
            : this;
        uint half = (ObjectHash.GetPgNumMask(pool.PgNum) + 1) / 2;
        int bits =
            BitOperations.PopCount(ObjectHash.GetPgNumMask(pool.PgNum)) - ((pg.Seed | half) < pool.PgNum ? 0 : 1);
        long pgEnd = (From | ((HashCount >> bits) - 1)) + 1;
        return page.More || next.From >= pgEnd || GetPg(pool) != pg ? next : new(Math.Min(pgEnd, To), To);
    }

    public static bool TryParse(string text, out ListPosition position)
    {
        position = default;
        try
        {
            var reader = new ByteReader(Base64Url.DecodeFromChars(text));
            bool isKnown = reader.ReadByte() == Format;
            position = new(reader.ReadVarInt(), reader.ReadVarInt(), reader.ReadString(), reader.ReadString());
            return isKnown
                && reader.Remaining == 0
                && position is { From: >= 0, To: <= HashCount }
                && position.From <= position.To
                && position.Name.Length + position.Namespace.Length
                    <= ObjectLimits.MaxNameBytes + ObjectLimits.MaxNamespaceBytes
                && (
                    position.Name.Length == 0 || ObjectHash.Compute(position.Namespace, position.Name) == position.Hash
                );
        }
        catch (FormatException)
        {
            return false;
        }
    }

    public override string ToString()
    {
        ArrayBufferWriter<byte> bytes = new();
        var writer = new ByteWriter(bytes);
        writer.WriteByte(Format);
        writer.WriteVarInt(From);
        writer.WriteVarInt(To);
        writer.WriteString(Namespace);
        writer.WriteString(Name);
        return Base64Url.EncodeToString(bytes.WrittenSpan);
    }
}
