namespace Cairn.Nbd.Protocol;

/// <summary>One of the consecutive ranges in a block status reply.</summary>
/// <param name="Length">The length of the range in bytes.</param>
/// <param name="Status">
/// The flags that the metadata context defines, such as <see cref="ReplyEncoder.Hole"/> or
/// <see cref="ReplyEncoder.Dirty"/>.
/// </param>
internal readonly record struct BlockStatusExtent(uint Length, uint Status);
