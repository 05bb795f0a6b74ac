namespace Cairn.Client;

/// <summary>The snapshot does not exist, or exists no longer.</summary>
public sealed class SnapshotNotFoundException(string message) : CairnException(CairnStatus.NoSuchSnapshot, message);
