namespace Cairn.Client;

/// <summary>A page of an object's omap entries.</summary>
/// <param name="Entries">The entries, ordered by the UTF-8 bytes of their keys.</param>
/// <param name="More">Whether more entries follow these.</param>
public sealed record OmapPage(IReadOnlyList<KeyValuePair<string, byte[]>> Entries, bool More);
