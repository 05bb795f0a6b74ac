namespace Cairn.Web.Queries;

/// <summary>The raw space that the pools took at one time.</summary>
internal readonly record struct CapacitySample(long UnixSeconds, long Bytes);
