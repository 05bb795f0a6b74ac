using System.Collections.Immutable;

namespace Cairn.Maps;

public sealed partial record OsdMap
{
    private DerivedState? _derived;

    /// <summary>The 16.16 override weights by OSD id, in the form that CRUSH takes. An id without an OSD has 0.</summary>
    internal ReadOnlySpan<uint> Weights => Derived.Weights;

    internal bool AnyPrimaryAffinity => Derived.AnyPrimaryAffinity;

    // `with` copies the field; it holds as long as the OSDs are the same array.
    private DerivedState Derived => _derived is { } derived && derived.Osds == Osds ? derived : _derived = new DerivedState(Osds);

    /// <summary>Whether CRUSH is known to give the same answers in both maps. OSDs that go down or come up make no difference.</summary>
    public bool HasCrushAnswersOf(OsdMap other) =>
        ReferenceEquals(Crush, other.Crush) && ReferenceEquals(Pools, other.Pools) && Weights.SequenceEqual(other.Weights);

    /// <summary>Two maps are equal if their canonical encodings are.</summary>
    public bool Equals(OsdMap? other) =>
        ReferenceEquals(this, other) || (other is not null && Epoch == other.Epoch && Encoding.IsSameAs(other.Encoding));

    public override int GetHashCode() => HashCode.Combine(Fsid, Epoch);

    private sealed class DerivedState
    {
        public DerivedState(ImmutableArray<OsdState?> osds)
        {
            Osds = osds;
            Weights = new uint[osds.Length];
            for (int i = 0; i < osds.Length; i++)
            {
                if (osds[i] is { } osd)
                {
                    Weights[i] = osd.Weight;
                    AnyPrimaryAffinity |= osd.PrimaryAffinity != OsdState.FullWeight;
                }
            }
        }

        public ImmutableArray<OsdState?> Osds { get; }

        public uint[] Weights { get; }

        public bool AnyPrimaryAffinity { get; }
    }
}
