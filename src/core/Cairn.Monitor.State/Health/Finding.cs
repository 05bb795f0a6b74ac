using Cairn.Maps.Stats;

namespace Cairn.Monitor.State.Health;

/// <summary>
/// A detail line of a health check, together with the thing that it is about. People read the line, and programs such
/// as the console read the kind and the name.
/// </summary>
internal sealed record Finding(HealthSubjectKind Kind, string Name, string Detail)
{
    public static Finding ForOsd(int id, string detail) => new(HealthSubjectKind.Osd, $"osd.{id}", detail);

    /// <param name="name">The name of a daemon or a client, such as "mon.a", "osd.3" or "client.admin".</param>
    public static Finding ForEntity(string name, string detail)
    {
        HealthSubjectKind kind = name.Split('.')[0] switch
        {
            "mon" => HealthSubjectKind.Monitor,
            "osd" => HealthSubjectKind.Osd,
            _ => HealthSubjectKind.Client,
        };
        return new Finding(kind, name, detail);
    }

    public HealthSubject ToSubject() => new() { Kind = Kind, Name = Name };
}
