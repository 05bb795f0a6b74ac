namespace Cairn.Osd.Scheduling;

/// <summary>The share of the disk that a class of work gets. Rates are in cost units per second.</summary>
/// <param name="Reservation">The guaranteed minimum rate, or 0 for none.</param>
/// <param name="Weight">The class's relative share of the capacity that remains after reservations.</param>
/// <param name="Limit">The maximum rate while clients are busy, or 0 for no limit.</param>
internal readonly record struct QosParameters(double Reservation, double Weight, double Limit);
