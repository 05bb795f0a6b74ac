namespace Cairn.Objects.Operations;

/// <summary>
/// The span of a distributed trace that a request belongs to, as W3C's <c>traceparent</c> names it. Only the few requests that somebody
/// records have one.
/// </summary>
public sealed record TraceParent(UInt128 TraceId, ulong SpanId);
