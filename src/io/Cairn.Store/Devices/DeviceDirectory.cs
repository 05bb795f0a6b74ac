using System.Buffers;
using System.Buffers.Binary;
using Cairn.Common;
using Cairn.Objects.Binary;

namespace Cairn.Store.Devices;

/// <summary>
/// The file table of a raw device, which maps names to allocation units. Each version is written in full to two slots,
/// with a sync in between. A crash therefore leaves the old or the new version intact, and once a write has returned,
/// either slot alone is sufficient. Slot format: CRC-32C u32 of the remainder, length u32, generation u64, file count,
/// and then the name, length and runs of each file.
/// </summary>
internal sealed class DeviceDirectory(IBlockFile device, DeviceLayout layout)
{
    private const int SlotCount = 2;
    private const int LengthOffset = 4;
    private const int GenerationOffset = 8;
    private const int HeaderBytes = 16;
    private const int MaxFiles = 1 << 24;

    /// <summary>Stands for a slot that is unreadable, torn or corrupt. Generations start at 1.</summary>
    private const ulong NoGeneration = 0;

    /// <summary>The generation of the newest intact slot.</summary>
    private ulong _generation;

    /// <summary>An intact slot with that generation. The other slot may be torn or outdated.</summary>
    private int _newestSlot;

    /// <summary>The slot that <see cref="Read"/> did not use, if it did not have the same version.</summary>
    public IReadOnlyList<BadCopy> BadCopies { get; private set; } = [];

    /// <summary>Reads the file table from the intact slot with the higher generation.</summary>
    /// <exception cref="StoreFailedException">Neither slot is intact.</exception>
    public SortedDictionary<string, DeviceInode> Read()
    {
        RecordCopy[] copies = [ReadSlot(0), ReadSlot(1)];
        ulong[] generations = Array.ConvertAll(copies, GetGeneration);
        _newestSlot = generations[1] > generations[0] ? 1 : 0;
        _generation = generations[_newestSlot];
        if (_generation == NoGeneration)
        {
            IOException? readError = copies[0].ReadError ?? copies[1].ReadError;
            string problem = readError is null ? "corrupt" : $"corrupt or unreadable ({readError.Message})";
            throw new StoreFailedException(
                $"{device.Name}: both copies of the store's file table are {problem}",
                readError
            );
        }

        RecordCopy newest = copies[_newestSlot];
        int otherSlot = GetOtherSlot(_newestSlot);
        if (generations[otherSlot] != _generation)
        {
            CopyDefect defect = generations[otherSlot] == NoGeneration ? CopyDefect.TornOrDamaged : CopyDefect.Outdated;
            string name = $"the file table of {device.Name}";
            void Rewrite() => newest.WriteDurably(device, layout.GetSlotOffset(otherSlot));
            BadCopies = [new BadCopy(name, otherSlot, defect, copies[otherSlot].ReadError, Rewrite)];
        }

        return Decode(newest.Bytes.AsSpan(HeaderBytes..GetLength(newest)));
    }

    /// <summary>
    /// Reads the used blocks of a slot, or only the first if its length field is invalid. Slots are sized for the
    /// maximum number of files, so most of a slot is unused.
    /// </summary>
    private RecordCopy ReadSlot(int slot)
    {
        long offset = layout.GetSlotOffset(slot);
        RecordCopy firstBlock = RecordCopy.Read(device, offset, IBlockFile.BlockSize);
        int length = GetLength(firstBlock);
        if (length <= IBlockFile.BlockSize || length > layout.SlotBytes)
        {
            return firstBlock;
        }

        return RecordCopy.Read(device, offset, AlignedBuffer.RoundUp(length));
    }

    private static int GetLength(RecordCopy copy) =>
        BinaryPrimitives.ReadInt32LittleEndian(copy.Bytes.AsSpan(LengthOffset));

    /// <summary>Verifies a slot, and returns its generation or <see cref="NoGeneration"/>.</summary>
    private static ulong GetGeneration(RecordCopy copy)
    {
        ReadOnlySpan<byte> bytes = copy.Bytes;
        int length = GetLength(copy);
        if (length < HeaderBytes || length > bytes.Length)
        {
            return NoGeneration;
        }

        uint checksum = BinaryPrimitives.ReadUInt32LittleEndian(bytes);
        if (checksum != Crc32C.Compute(bytes[LengthOffset..length]))
        {
            return NoGeneration;
        }

        return BinaryPrimitives.ReadUInt64LittleEndian(bytes[GenerationOffset..]);
    }

    /// <summary>
    /// Reserves the space of both slots in a sparse file. A write that ran out of space would destroy the copy in its
    /// slot.
    /// </summary>
    /// <exception cref="DiskFullException">There is not enough space.</exception>
    public void PreallocateSlots() => device.Allocate(layout.GetSlotOffset(0), (long)SlotCount * layout.SlotBytes);

    /// <summary>Writes the directory durably to both slots.</summary>
    /// <exception cref="DiskFullException">There are too many files.</exception>
    public void Write(IReadOnlyDictionary<string, DeviceInode> files)
    {
        ArrayBufferWriter<byte> content = Encode(files);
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
        BinaryPrimitives.WriteInt32LittleEndian(buffer.Span[LengthOffset..], length);
        BinaryPrimitives.WriteUInt64LittleEndian(buffer.Span[GenerationOffset..], generation);
        content.WrittenSpan.CopyTo(buffer.Span[HeaderBytes..]);
        uint checksum = Crc32C.Compute(buffer.Span[LengthOffset..length]);
        BinaryPrimitives.WriteUInt32LittleEndian(buffer.Span, checksum);

        // The newest slot is overwritten last, because after a crash or a failed write it is the only intact one.
        int[] writeOrder = [GetOtherSlot(_newestSlot), _newestSlot];
        foreach (int slot in writeOrder)
        {
            device.Write(layout.GetSlotOffset(slot), buffer.Span);
            device.Sync();
            _generation = generation;
            _newestSlot = slot;
        }
    }

    private static int GetOtherSlot(int slot) => 1 - slot;

    private static ArrayBufferWriter<byte> Encode(IReadOnlyDictionary<string, DeviceInode> files)
    {
        var content = new ArrayBufferWriter<byte>();
        var writer = new ByteWriter(content);
        writer.WriteVarUInt((ulong)files.Count);
        foreach ((string name, DeviceInode inode) in files)
        {
            writer.WriteString(name);
            writer.WriteVarInt(inode.Length);

            // The file may be growing, so its runs are read only once, and after its length.
            AllocationUnitRange[] runs = inode.Runs;
            writer.WriteVarUInt((ulong)runs.Length);
            foreach (AllocationUnitRange run in runs)
            {
                writer.WriteVarUInt((ulong)run.Start);
                writer.WriteVarUInt((ulong)run.Count);
            }
        }

        return content;
    }

    private SortedDictionary<string, DeviceInode> Decode(ReadOnlySpan<byte> content)
    {
        try
        {
            var files = new SortedDictionary<string, DeviceInode>(StringComparer.Ordinal);
            var reader = new ByteReader(content);
            int fileCount = reader.ReadCount(MaxFiles);
            for (int i = 0; i < fileCount; i++)
            {
                string name = reader.ReadString();
                DeviceInode inode = DecodeInode(ref reader);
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

    private DeviceInode DecodeInode(ref ByteReader reader)
    {
        long length = reader.ReadVarInt();
        int runCount = reader.ReadCount(layout.Units);
        var runs = new AllocationUnitRange[runCount];
        for (int i = 0; i < runCount; i++)
        {
            int start = reader.ReadCount(layout.Units);
            int count = reader.ReadCount(layout.Units);
            runs[i] = new AllocationUnitRange(start, count);
        }

        return new DeviceInode { Length = length, Runs = runs };
    }
}
