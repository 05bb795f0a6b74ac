using Cairn.Store.Devices;

namespace Cairn.Store.Layout;

/// <summary>The result of reading a <see cref="MirroredFile"/>.</summary>
/// <param name="BadCopies">The copy that was not used, if it differs from the one that was.</param>
internal sealed record MirroredContent(uint Version, byte[] Content, IReadOnlyList<BadCopy> BadCopies);
