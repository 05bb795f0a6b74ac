using Cairn.Objects;

namespace Cairn.Pg.Missing;

/// <summary>An object whose newest version is missing on this replica.</summary>
/// <param name="Object">
/// The object's head, which also stands for its clones (see <see cref="ObjectId.HeadId"/>).
/// </param>
/// <param name="Need">The version that the replica needs.</param>
/// <param name="Have">The version that the replica has, or zero if it has no usable version.</param>
public readonly record struct MissingItem(ObjectId Object, Eversion Need, Eversion Have);
