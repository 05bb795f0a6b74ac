namespace Cairn.Pg.Ops;

/// <summary>A byte range of an object's stored data. It never extends beyond the end of the object.</summary>
public readonly record struct DataExtent(ulong Offset, ulong Length);
