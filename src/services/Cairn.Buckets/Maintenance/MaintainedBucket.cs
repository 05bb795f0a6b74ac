namespace Cairn.Buckets.Maintenance;

/// <summary>A bucket or an orphan, as a maintenance pass has listed it.</summary>
/// <param name="Record">Its record, without the documents.</param>
/// <param name="IsRemoved">Whether it is an orphan: a bucket that was removed, or never fully created.</param>
/// <param name="HasRules">Whether it has a lifecycle configuration.</param>
public sealed record MaintainedBucket(BucketRecord Record, bool IsRemoved, bool HasRules);
