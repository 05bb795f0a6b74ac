using Cairn.Objects;

namespace Cairn.Pg.Storage;

/// <summary>The part of the PG's info that changes with every write, apart from the log's head.</summary>
/// <param name="Tail">The log's tail.</param>
internal readonly record struct FastInfo(Eversion Tail, long ObjectCount, long Bytes);
