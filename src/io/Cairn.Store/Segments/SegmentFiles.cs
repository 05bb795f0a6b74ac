using System.Globalization;
using Cairn.Store.Devices;

namespace Cairn.Store.Segments;

/// <summary>
/// Opens, creates and zero-fills the files of the slots. It has no state and takes no lock. The methods that are called
/// without the store's lock change only segments that the caller has acquired from the <see cref="SlotPool"/>.
/// </summary>
internal sealed class SegmentFiles(IBlockStorage storage, int segmentBytes)
{
    public HashSet<int> ListSlotsWithFiles()
    {
        HashSet<int> slots = [];
        foreach (string name in storage.List(SegmentTable.DirectoryName))
        {
            if (int.TryParse(name, NumberStyles.None, CultureInfo.InvariantCulture, out int slot))
            {
                slots.Add(slot);
            }
        }

        return slots;
    }

    public bool IsFullyAllocated(int slot)
    {
        using IBlockFile file = OpenExisting(slot);
        return file.Length >= segmentBytes;
    }

    public IBlockFile OpenExisting(int slot) => storage.Open(SegmentTable.GetFileName(slot), create: false);

    public IBlockFile OpenOrCreate(int slot) => storage.Open(SegmentTable.GetFileName(slot), create: true);

    /// <summary>Gives a file the size of a segment if it is shorter, and makes its name and size durable.</summary>
    /// <exception cref="DiskFullException">The file system has no space for the file.</exception>
    public void EnsureAllocated(IBlockFile file)
    {
        if (file.Length < segmentBytes)
        {
            file.Allocate(0, segmentBytes);
            storage.SyncDirectory(SegmentTable.DirectoryName);
        }
    }

    /// <summary>
    /// Creates the files of acquired slots, and only reserves their space. Zero-filling them would make later syncs
    /// cheaper, but would double the disk writes for bulk data. Must be called without the lock.
    /// </summary>
    public IBlockFile[] Preallocate(Segment[] segments)
    {
        var files = new IBlockFile[segments.Length];
        for (int i = 0; i < segments.Length; i++)
        {
            files[i] = OpenForPreparation(segments[i]);
            files[i].Allocate(0, segmentBytes);
        }

        // If the files share one sync, syncing the first covers all of them.
        IBlockFile[] filesToSync = storage.HasSharedSync ? files[..1] : files;
        foreach (IBlockFile file in filesToSync)
        {
            file.Sync();
        }

        storage.SyncDirectory(SegmentTable.DirectoryName);
        return files;
    }

    /// <summary>Creates and zero-fills the file of a slot for the WAL. Must be called without the lock.</summary>
    /// <exception cref="DiskFullException">The file system has no space for the file.</exception>
    public IBlockFile PrepareForWal(Segment segment)
    {
        segment.File ??= OpenAndAllocate(segment);

        // If the first write to a block is slower than later ones, that cost is paid now instead of in commits.
        if (!segment.IsPrewritten && segment.File.HasFirstWritePenalty)
        {
            segment.File.WriteZeroes(segmentBytes);
            segment.File.Sync();
        }

        segment.IsPrewritten = true;
        return segment.File;
    }

    /// <summary>Opens a slot's file, and allocates its space unless all of it has been written before.</summary>
    private IBlockFile OpenAndAllocate(Segment segment)
    {
        IBlockFile file = OpenForPreparation(segment);
        if (!segment.IsPrewritten)
        {
            // Bulk data may be the first to use this file, and the sync that makes it durable does not cover the
            // file's name and allocation.
            file.Allocate(0, segmentBytes);
            storage.SyncDirectory(SegmentTable.DirectoryName);
        }

        return file;
    }

    /// <summary>
    /// Opens or creates the file of a slot. If it already has its full length, an earlier process created it, and it
    /// counts as prewritten.
    /// </summary>
    private IBlockFile OpenForPreparation(Segment segment)
    {
        IBlockFile file = OpenOrCreate(segment.Slot);
        segment.IsPrewritten = file.Length >= segmentBytes;
        return file;
    }
}
