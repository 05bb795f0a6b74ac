namespace Cairn.Objects.Operations;

/// <summary>
/// The span of a distributed trace that a request belongs to, as in the W3C <c>traceparent</c> header. Only sampled
/// requests have one.
/// </summary>
public sealed record TraceParent(UInt128 TraceId, ulong SpanId);
