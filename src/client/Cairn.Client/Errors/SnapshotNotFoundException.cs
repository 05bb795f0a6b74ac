namespace Cairn.Client;

/// <summary>The snapshot does not exist or has been removed.</summary>
public sealed class SnapshotNotFoundException(string message) : CairnException(CairnStatus.NoSuchSnapshot, message);
