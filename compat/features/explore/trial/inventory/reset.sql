-- Leaves five products with 100 pieces each, and no reservations.
TRUNCATE products, inventory, reservations RESTART IDENTITY;
INSERT INTO products (name, price) SELECT 'Product ' || n, 20 FROM generate_series(1, 5) AS n;
INSERT INTO inventory (product_id, quantity) SELECT id, 100 FROM products;
