using Cairn.Objects.Binary;

namespace Cairn.Store.Index;

/// <summary>
/// An immutable file of sorted records. Its leaves come first, in order, followed by its Bloom filter and the inner
/// nodes of a B+ tree, which end with the root.
/// </summary>
/// <param name="Records">The number of records, including tombstones.</param>
/// <param name="First">The lowest key that counts. A merge raises it when it has consumed a part of the table.</param>
/// <param name="Last">The highest key.</param>
internal sealed record IndexTable(
    ulong Id,
    int LeafPages,
    int RootPage,
    int Pages,
    int Records,
    byte[] First,
    byte[] Last
)
{
    public long Bytes => (long)Pages * BlockFrame.PageBytes;

    /// <summary>
    /// An upper bound for the number of tombstones. It is not stored, so it is exact only until a restart.
    /// </summary>
    public int Tombstones { get; init; } = Records;

    /// <summary>The mean size of a record. The last leaf is left out, because it may be nearly empty.</summary>
    public long RecordBytes => (LeafPages - 1L) * BlockFrame.PageBytes / Records;

    public int FilterPages => BloomFilter.GetPageCount(Records);

    public static string GetFileName(ulong id) => $"index/{id:x12}.run";

    public static IndexTable Decode(ref ByteReader reader)
    {
        ulong id = reader.ReadVarUInt();
        int leafPages = reader.ReadCount(int.MaxValue);
        int rootPage = reader.ReadCount(int.MaxValue);
        int pages = reader.ReadCount(int.MaxValue);
        int records = reader.ReadCount(int.MaxValue);
        byte[] first = reader.ReadBytes().ToArray();
        byte[] last = reader.ReadBytes().ToArray();
        return new IndexTable(id, leafPages, rootPage, pages, records, first, last);
    }

    public void Encode(ByteWriter writer)
    {
        writer.WriteVarUInt(Id);
        writer.WriteVarUInt((ulong)LeafPages);
        writer.WriteVarUInt((ulong)RootPage);
        writer.WriteVarUInt((ulong)Pages);
        writer.WriteVarUInt((ulong)Records);
        writer.WriteBytes(First);
        writer.WriteBytes(Last);
    }
}
