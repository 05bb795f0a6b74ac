using System.Buffers;
using System.Buffers.Binary;
using Cairn.Common;
using Cairn.Objects.Binary;

namespace Cairn.Store.Devices;

/// <summary>
/// The file table of a raw device, which maps names to allocation units. It is rewritten in full, alternating between
/// two slots, so that the previous version survives any crash. Slot format: CRC-32C u32 of the remainder, length u32,
/// generation u64, file count, and then the name, length and runs of each file.
/// </summary>
internal sealed class DeviceDirectory(IBlockFile device, DeviceLayout layout)
{
    private const int HeaderBytes = 16;
    private const int MaxFiles = 1 << 24;
    private ulong _generation;

    /// <summary>Reads the newer of the intact slots.</summary>
    /// <exception cref="StoreFailedException">Neither slot is intact.</exception>
    public SortedDictionary<string, DeviceInode> Read()
    {
        SortedDictionary<string, DeviceInode>? newest = null;
        for (int slot = 0; slot < 2; slot++)
        {
            int length = ReadSlotLength(slot);
            if (length < HeaderBytes || length > layout.SlotBytes)
            {
                continue;
            }

            using var buffer = new AlignedBuffer(AlignedBuffer.RoundUp(length));
            device.Read(layout.GetSlotOffset(slot), buffer.Span);
            if (BinaryPrimitives.ReadUInt32LittleEndian(buffer.Span) != Crc32C.Compute(buffer.Span[4..length]))
            {
                continue;
            }

            ulong generation = BinaryPrimitives.ReadUInt64LittleEndian(buffer.Span[8..]);
            if (generation > _generation)
            {
                _generation = generation;
                newest = Decode(buffer.Span[HeaderBytes..length]);
            }
        }

        return newest
            ?? throw new StoreFailedException($"{device.Name}: both copies of the store's file table are corrupt");
    }

    /// <summary>
    /// Reserves the space of both slots in a sparse file. A write that ran out of space would destroy the copy in its
    /// slot.
    /// </summary>
    /// <exception cref="DiskFullException">There is not enough space.</exception>
    public void PreallocateSlots() => device.Allocate(layout.GetSlotOffset(0), 2L * layout.SlotBytes);

    /// <summary>
    /// Writes the directory durably. After a failure, the next write uses the same slot, because the other one holds
    /// the only intact copy.
    /// </summary>
    /// <exception cref="DiskFullException">There are too many files.</exception>
    public void Write(IReadOnlyDictionary<string, DeviceInode> files)
    {
        var content = new ArrayBufferWriter<byte>();
        var writer = new ByteWriter(content);
        writer.WriteVarUInt((ulong)files.Count);
        foreach ((string name, DeviceInode inode) in files)
        {
            writer.WriteString(name);
            writer.WriteVarInt(inode.Length);
            AllocationUnitRange[] runs = inode.Runs; // The file may be growing.
            writer.WriteVarUInt((ulong)runs.Length);
            foreach (AllocationUnitRange run in runs)
            {
                writer.WriteVarUInt((ulong)run.Start);
                writer.WriteVarUInt((ulong)run.Count);
            }
        }

        int length = HeaderBytes + content.WrittenCount;
        if (length > layout.SlotBytes)
        {
            throw new DiskFullException(
                $"{device.Name}: the store's file table ({files.Count} files) does not fit in {layout.SlotBytes} bytes"
            );
        }

        ulong generation = _generation + 1;
        using var buffer = new AlignedBuffer(AlignedBuffer.RoundUp(length));
        buffer.Span.Clear();
        BinaryPrimitives.WriteInt32LittleEndian(buffer.Span[4..], length);
        BinaryPrimitives.WriteUInt64LittleEndian(buffer.Span[8..], generation);
        content.WrittenSpan.CopyTo(buffer.Span[HeaderBytes..]);
        BinaryPrimitives.WriteUInt32LittleEndian(buffer.Span, Crc32C.Compute(buffer.Span[4..length]));
        device.Write(layout.GetSlotOffset((int)(generation % 2)), buffer.Span);
        device.Sync();
        _generation = generation;
    }

    /// <summary>
    /// Reads only the length of a slot. Slots are sized for the maximum number of files, so most of a slot is unused.
    /// </summary>
    private int ReadSlotLength(int slot)
    {
        using var firstBlock = new AlignedBuffer(IBlockFile.BlockSize);
        device.Read(layout.GetSlotOffset(slot), firstBlock.Span);
        return BinaryPrimitives.ReadInt32LittleEndian(firstBlock.Span[4..]);
    }

    private SortedDictionary<string, DeviceInode> Decode(ReadOnlySpan<byte> content)
    {
        try
        {
            var files = new SortedDictionary<string, DeviceInode>(StringComparer.Ordinal);
            var reader = new ByteReader(content);
            for (int file = reader.ReadCount(MaxFiles); file > 0; file--)
            {
                string name = reader.ReadString();
                var inode = new DeviceInode { Length = reader.ReadVarInt() };
                var runs = new AllocationUnitRange[reader.ReadCount(layout.Units)];
                for (int run = 0; run < runs.Length; run++)
                {
                    runs[run] = new AllocationUnitRange(reader.ReadCount(layout.Units), reader.ReadCount(layout.Units));
                }

                inode.Runs = runs;
                files.Add(name, inode);
            }

            reader.EnsureFullyConsumed();
            return files;
        }
        catch (Exception e) when (e is MalformedDataException or ArgumentException)
        {
            throw new StoreFailedException($"{device.Name}: cannot decode the store's file table: {e.Message}", e);
        }
    }
}
