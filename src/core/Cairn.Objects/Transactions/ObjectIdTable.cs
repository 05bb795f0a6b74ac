namespace Cairn.Objects.Transactions;

/// <summary>
/// The objects that a transaction has referenced so far, in order. There is almost always just one, in which case no
/// list is allocated.
/// </summary>
internal struct ObjectIdTable
{
    private ObjectId? _first;
    private List<ObjectId>? _others;

    public readonly int Count => _first is null ? 0 : 1 + OtherCount;

    private readonly int OtherCount => _others?.Count ?? 0;

    public readonly ObjectId this[int index] => index == 0 ? _first! : _others![index - 1];

    public void Add(ObjectId id)
    {
        if (_first is null)
        {
            _first = id;
        }
        else
        {
            _others ??= [];
            _others.Add(id);
        }
    }
}
