namespace Cairn.Store.Tests.Faults;

/// <summary>An event in the history of a simulated disk or its store.</summary>
internal abstract record DiskEvent;

/// <summary>A write. Without data, it extends the file to the offset.</summary>
internal sealed record WriteEvent(FaultInode Inode, int Offset, byte[] Data) : DiskEvent
{
    public void Apply() => Inode.Write(Offset, Data);
}

/// <summary>A sync that makes the writes in a byte range durable, usually the entire file.</summary>
internal sealed record SyncEvent(FaultInode Inode, long From = 0, long To = long.MaxValue) : DiskEvent
{
    public bool Covers(WriteEvent write) =>
        write.Data.Length == 0 || (write.Offset < To && write.Offset + write.Data.Length > From);
}

/// <summary>The creation or removal of a directory entry.</summary>
/// <param name="Inode">The file, or null if the name was removed.</param>
internal sealed record NameEvent(string Name, FaultInode? Inode) : DiskEvent;

/// <summary>The atomic renaming of a file, which replaces any file that has the new name.</summary>
internal sealed record RenameEvent(string From, string To, FaultInode Inode) : DiskEvent;

/// <summary>A sync that makes all earlier changes to names durable.</summary>
internal sealed record DirectorySyncEvent : DiskEvent;

/// <summary>The store has acknowledged this many transactions as durable.</summary>
internal sealed record AcknowledgedEvent(int Count) : DiskEvent;
