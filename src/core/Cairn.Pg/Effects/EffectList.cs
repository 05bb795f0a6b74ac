using System.Collections;
using Cairn.Pg.Buffers;

namespace Cairn.Pg.Effects;

/// <summary>
/// The effects of one input, in order. The shell reuses one list and clears it after executing the effects.
/// </summary>
[Borrows(Until.InputEnds)]
public sealed class EffectList : IReadOnlyList<PgEffect>
{
    private readonly List<PgEffect> _effects = [];

    public int Count => _effects.Count;

    public PgEffect this[int index] => _effects[index];

    public void Add(PgEffect effect) => _effects.Add(effect);

    public void Clear() => _effects.Clear();

    public List<PgEffect>.Enumerator GetEnumerator() => _effects.GetEnumerator();

    IEnumerator<PgEffect> IEnumerable<PgEffect>.GetEnumerator() => _effects.GetEnumerator();

    IEnumerator IEnumerable.GetEnumerator() => _effects.GetEnumerator();
}
