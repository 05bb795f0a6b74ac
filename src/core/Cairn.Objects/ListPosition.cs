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
    public ListPosition Slice(int index, int count)
    {
        long remaining = To - From;
        long from = From + (remaining * index / count);
        long to = From + (remaining * (index + 1L) / count);

        // A part that starts at this position must also continue after the last listed object.
        if (from == From)
        {
            return this with { To = to };
        }

        return new ListPosition(from, to);
    }

    /// <summary>Returns the position after an object, or the end if the object is beyond this listing.</summary>
    public ListPosition After(ObjectId listed)
    {
        if (listed.SortHash >= To)
        {
            return new ListPosition(To, To);
        }

        return new ListPosition(listed.SortHash, To, listed.Namespace, listed.Name);
    }

    /// <summary>Returns the PG in which the listing continues.</summary>
    public PgId GetPg(Pool pool) =>
        new(pool.Id, ObjectHash.StableMod(Hash, pool.PgNum, ObjectHash.GetPgNumMask(pool.PgNum)));

    /// <summary>Returns the cursor for the request to the PG, or null at the start of the pool.</summary>
    public ObjectId? GetCursor(long pool)
    {
        if (Name.Length > 0)
        {
            return new ObjectId(pool, Namespace, Name);
        }

        return From > 0 ? ObjectId.CreateCursorBefore(pool, Hash) : null;
    }

    /// <summary>Returns the position after the PG's reply.</summary>
    /// <param name="pool">
    /// The pool in a map that is not older than the request's last attempt, because the PG may have split.
    /// </param>
    public ListPosition Advance(StepResult page, PgId pg, Pool pool)
    {
        ListPosition next = AfterPage(page);
        if (page.More)
        {
            return next;
        }

        // If the PG has split and this position now belongs to a child, the reply says nothing about the child's end.
        if (GetPg(pool) != pg)
        {
            return next;
        }

        // The PG has no more objects, so the listing skips the rest of its range.
        long pgEnd = GetPgEnd(pg, pool);
        return next.From >= pgEnd ? next : new ListPosition(Math.Min(pgEnd, To), To);
    }

    public static bool TryParse(string text, out ListPosition position)
    {
        position = default;
        try
        {
            var reader = new ByteReader(Base64Url.DecodeFromChars(text));
            byte format = reader.ReadByte();
            long from = reader.ReadVarInt();
            long to = reader.ReadVarInt();
            string nspace = reader.ReadString();
            string name = reader.ReadString();

            position = new ListPosition(from, to, nspace, name);
            return format == Format && reader.Remaining == 0 && position.IsWellFormed();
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

    private ListPosition AfterPage(StepResult page)
    {
        if (page.ListedTo is not null)
        {
            return After(page.ListedTo);
        }

        return page.Objects.Count > 0 ? After(page.Objects[^1]) : this;
    }

    /// <summary>Returns the first sort hash after the range of the PG that contains this position.</summary>
    private long GetPgEnd(PgId pg, Pool pool)
    {
        // The low bits of a hash select the PG. If pg_num is not a power of two, some PGs have no sibling in the upper
        // half of the seeds yet, and one bit fewer selects them.
        uint mask = ObjectHash.GetPgNumMask(pool.PgNum);
        uint highestBit = (mask + 1) / 2;
        bool isSplit = (pg.Seed | highestBit) < pool.PgNum;
        int maskBits = BitOperations.PopCount(mask);
        int pgBits = isSplit ? maskBits : maskBits - 1;

        // In a sort hash, those are the high bits, so the PG is one aligned range.
        long rangeLength = HashCount >> pgBits;
        return (From | (rangeLength - 1)) + 1;
    }

    private bool IsWellFormed()
    {
        if (From < 0 || From > To || To > HashCount)
        {
            return false;
        }

        if (Name.Length + Namespace.Length > ObjectLimits.MaxNameBytes + ObjectLimits.MaxNamespaceBytes)
        {
            return false;
        }

        return Name.Length == 0 || ObjectHash.Compute(Namespace, Name) == Hash;
    }
}
