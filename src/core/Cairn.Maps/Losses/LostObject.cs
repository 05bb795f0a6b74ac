namespace Cairn.Maps.Losses;

/// <summary>The name of an object that is unfound, or that was given up for that reason.</summary>
public readonly record struct LostObject(string Namespace, string Name)
{
    public static LostObject FromWire(Wire.LostObjectName wire) => new(wire.Namespace, wire.Name);

    public Wire.LostObjectName ToWire() => new() { Namespace = Namespace, Name = Name };

    public override string ToString() => Namespace.Length == 0 ? Name : $"{Namespace}/{Name}";
}
