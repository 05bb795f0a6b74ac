using Cairn.Objects;

namespace Cairn.Store.Index;

/// <summary>Compares names in <see cref="Utf8Order"/>.</summary>
internal readonly struct NameComparer : IComparer<string>
{
    public int Compare(string? x, string? y) => Utf8Order.Instance.Compare(x, y);
}
