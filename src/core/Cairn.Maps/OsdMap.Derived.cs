using System.Collections.Immutable;

namespace Cairn.Maps;

public sealed partial record OsdMap
{
    // `with` copies this field. It stays valid as long as the OSD array is the same instance.
    private DerivedState? _derived;

    /// <summary>
    /// The 16.16 override weights by OSD ID, in the form that CRUSH expects. An unused ID has weight 0.
    /// </summary>
    internal ReadOnlySpan<uint> Weights => Derived.Weights;

    internal bool HasPrimaryAffinity => Derived.HasPrimaryAffinity;

    private DerivedState Derived
    {
        get
        {
            DerivedState? derived = _derived;
            if (derived is null || derived.Osds != Osds)
            {
                derived = new DerivedState(Osds);
                _derived = derived;
            }

            return derived;
        }
    }

    /// <summary>
    /// Whether CRUSH is known to produce the same results for both maps. OSDs going down or coming up make no
    /// difference.
    /// </summary>
    public bool HasSameCrushInputs(OsdMap other) =>
        ReferenceEquals(Crush, other.Crush)
        && ReferenceEquals(Pools, other.Pools)
        && Weights.SequenceEqual(other.Weights);

    /// <summary>Two maps are equal if their canonical encodings are.</summary>
    public bool Equals(OsdMap? other)
    {
        if (ReferenceEquals(this, other))
        {
            return true;
        }

        return other is not null && Epoch == other.Epoch && Encoding.IsSameAs(other.Encoding);
    }

    public override int GetHashCode() => HashCode.Combine(Fsid, Epoch);

    private sealed class DerivedState
    {
        public DerivedState(ImmutableArray<OsdState?> osds)
        {
            Osds = osds;
            Weights = new uint[osds.Length];
            for (int i = 0; i < osds.Length; i++)
            {
                OsdState? osd = osds[i];
                if (osd is not null)
                {
                    Weights[i] = osd.Weight;
                    HasPrimaryAffinity |= osd.PrimaryAffinity != OsdState.FullWeight || osd.IsSlow;
                }
            }
        }

        public ImmutableArray<OsdState?> Osds { get; }

        public uint[] Weights { get; }

        public bool HasPrimaryAffinity { get; }
    }
}
