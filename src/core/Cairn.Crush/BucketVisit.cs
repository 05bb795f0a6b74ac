namespace Cairn.Crush;

/// <summary>A bucket in a depth-first search, and the index of its first item that is still to be visited.</summary>
internal readonly record struct BucketVisit(int BucketId, int NextIndex);
