namespace Cairn.Store.Tests.Faults;

/// <summary>One thing that happened to the disk, or to the store's user.</summary>
internal abstract record DiskEvent;

/// <summary>Without data it makes the file as long as the offset.</summary>
internal sealed record WriteEvent(FaultInode Inode, int Offset, byte[] Data) : DiskEvent
{
    public void Apply() => Inode.Write(Offset, Data);
}

/// <summary>What was written from one byte of the file to another is durable; mostly all of it.</summary>
internal sealed record SyncEvent(FaultInode Inode, long From = 0, long To = long.MaxValue) : DiskEvent
{
    public bool Covers(WriteEvent write) => write.Data.Length == 0 || (write.Offset < To && write.Offset + write.Data.Length > From);
}

/// <param name="Inode">Null: the name was removed.</param>
internal sealed record NameEvent(string Name, FaultInode? Inode) : DiskEvent;

internal sealed record RenameEvent(string From, string To, FaultInode Inode) : DiskEvent;

internal sealed record DirectorySyncEvent : DiskEvent;

/// <summary>The user was told that so many transactions are durable.</summary>
internal sealed record AcknowledgedEvent(int Count) : DiskEvent;
