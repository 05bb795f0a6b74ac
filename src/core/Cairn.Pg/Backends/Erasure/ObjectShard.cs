using Cairn.Objects;

namespace Cairn.Pg.Backends.Erasure;

/// <summary>The shard of one version of an object that one copy of the PG holds.</summary>
internal readonly record struct ObjectShard(PeerId Copy, ObjectId Object, Eversion Version);
