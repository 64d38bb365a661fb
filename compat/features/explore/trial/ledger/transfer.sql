-- Adds an outbox row like that of POST /transfers. The amount is the item's number.
INSERT INTO outbox_events (id, event_type, published, payload)
VALUES (gen_random_uuid(), 'TransferCompleted', false, json_build_object(
    'transfer_id', '00000000-0000-4000-8000-000000' || :item,
    'from_account_id', '11111111-1111-4111-8111-111111111111',
    'to_account_id', '22222222-2222-4222-8222-222222222222',
    'amount', :item
)::text);
